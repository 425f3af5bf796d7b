package memnet

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"
)

// conn is one end of a connection.
type conn struct {
	net           *Net
	in, out       *pipe
	local, remote netip.AddrPort

	readDeadline, writeDeadline time.Time

	maxSilence time.Duration // until keepalive gives up
	breaksAt   time.Time     // zero while the other end can answer

	userTimeout time.Duration // 0: a lost packet is sent again for ever
	timesOutAt  time.Time     // when a packet will have been lost for that long; zero: none will
}

func (c *conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.local) }
func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.remote) }

func (c *conn) Read(p []byte) (int, error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for {
		now := time.Now()
		switch {
		case c.in.readerClosed:
			return 0, opError("read", c.remote, net.ErrClosed)
		case reached(c.readDeadline, now):
			return 0, opError("read", c.remote, os.ErrDeadlineExceeded)
		}
		full := c.net.full(c.in)
		if n := c.in.take(p, now); n > 0 || len(p) == 0 {
			if full {
				c.in.changed.Broadcast()
			}
			return n, nil
		}
		if len(c.in.segments) == 0 && reached(c.in.endsAt, now) {
			return 0, io.EOF
		}
		if reached(c.breaksAt, now) {
			return 0, opError("read", c.remote, os.NewSyscallError("read", syscall.ECONNRESET))
		}
		c.in.wakeAt(c.readDeadline)
		c.in.wakeAt(c.breaksAt)
		c.in.wakeAt(c.in.nextArrival())
		c.in.changed.Wait()
	}
}

func (c *conn) Write(p []byte) (int, error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for {
		if err := c.writeErrorLocked(); err != nil {
			return 0, opError("write", c.remote, err)
		}
		if c.out.readerClosed || !c.net.full(c.out) {
			break
		}
		c.out.wakeAt(c.writeDeadline)
		c.out.wakeAt(c.breaksAt)
		c.out.changed.Wait()
	}
	c.net.writes++
	if c.in.vanished && !c.net.rules.cutEitherWay(c.out.link) { // The rebooted machine answers with a reset.
		c.breakLocked(c.net.tripLocked(c.out.link) + c.net.tripLocked(c.in.link))
	}
	if len(p) > 0 && !c.out.readerClosed {
		c.out.held, c.out.unread = append(c.out.held, bytes.Clone(p)), c.out.unread+len(p)
		c.out.transmit(c.net)
		c.timeOutLocked()
	}
	return len(p), nil
}

// SetUserTimeout breaks the connection once a packet has been lost for d, like TCP_USER_TIMEOUT.
func (c *conn) SetUserTimeout(d time.Duration) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.userTimeout = d
}

// timeOutLocked lets the connection break if the packet that was just sent gets through too late.
func (c *conn) timeOutLocked() {
	resends, limit := c.out.resends, time.Now().Add(c.userTimeout)
	if c.userTimeout > 0 && c.timesOutAt.IsZero() && len(resends) > 0 && resends[len(resends)-1].After(limit) {
		c.timesOutAt = limit
		c.breakLocked(c.userTimeout)
	}
}

func (c *conn) writeErrorLocked() error {
	switch now := time.Now(); {
	case c.in.readerClosed:
		return net.ErrClosed
	case reached(c.writeDeadline, now):
		return os.ErrDeadlineExceeded
	case c.out.writerClosed, c.out.readerClosed && reached(c.in.endsAt, now), reached(c.breaksAt, now):
		return os.NewSyscallError("write", syscall.EPIPE)
	}
	return nil
}

func (n *Net) full(p *pipe) bool { return n.Window > 0 && p.unread >= n.Window }

// Retransmits returns how often this end has sent a lost packet again.
func (c *conn) Retransmits() (n uint32) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for _, at := range c.out.resends {
		if reached(at, time.Now()) {
			n++
		}
	}
	return n
}

// CloseWrite lets the other end read io.EOF after the data. net/http uses it.
func (c *conn) CloseWrite() error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.out.writerClosed = true
	c.out.transmit(c.net)
	return nil
}

func (c *conn) Close() error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if c.in.readerClosed {
		return opError("close", c.remote, net.ErrClosed)
	}
	c.closeLocked()
	return nil
}

func (c *conn) closeLocked() {
	delete(c.net.conns, c)
	c.in.readerClosed, c.out.writerClosed = true, true
	c.in.changed.Broadcast()
	c.out.changed.Broadcast()
	c.out.transmit(c.net)
}

func (c *conn) SetDeadline(t time.Time) error {
	_ = c.SetWriteDeadline(t)
	return c.SetReadDeadline(t)
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.readDeadline = t
	c.in.changed.Broadcast()
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if c.writeDeadline = t; c.net.full(c.out) {
		c.out.changed.Broadcast()
	}
	return nil
}

// reached reports whether t is set and not after now.
func reached(t, now time.Time) bool { return !t.IsZero() && !t.After(now) }
