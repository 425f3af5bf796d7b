package address

import (
	"errors"
	"net"
	"strconv"
	"sync"
	"syscall"

	"github.com/tierq/tierq/internal/network"
)

// Listen binds addr. The name localhost gets both 127.0.0.1 and ::1, because some clients try only the first address
// that the name resolves to. One of the two is enough if the other cannot be bound.
func Listen(addr string) (net.Listener, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil || host != "localhost" {
		return network.Listen(addr)
	}
	four, err := network.Listen(net.JoinHostPort("127.0.0.1", port))
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, err
	}
	if err != nil {
		return network.Listen(addr)
	}
	six, err := network.Listen(net.JoinHostPort("::1", strconv.Itoa(four.Addr().(*net.TCPAddr).Port)))
	if err != nil {
		return four, nil
	}
	l := &loopbacks{both: [2]net.Listener{four, six}, accepted: make(chan accepted), closed: make(chan struct{})}
	for _, from := range l.both {
		l.running.Go(func() { l.acceptFrom(from) })
	}
	return l, nil
}

// loopbacks is one listener of two sockets.
type loopbacks struct {
	both     [2]net.Listener
	accepted chan accepted
	closed   chan struct{}
	closing  sync.Once
	running  sync.WaitGroup
}

type accepted struct {
	conn net.Conn
	err  error
}

// acceptFrom passes errors on too, so the caller of Accept decides when to try again.
func (l *loopbacks) acceptFrom(from net.Listener) {
	for {
		conn, err := from.Accept()
		select {
		case l.accepted <- accepted{conn, err}:
		case <-l.closed:
			if err == nil {
				_ = conn.Close()
			}
			return
		}
	}
}

func (l *loopbacks) Accept() (net.Conn, error) {
	select {
	case a := <-l.accepted:
		return a.conn, a.err
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *loopbacks) Addr() net.Addr { return l.both[0].Addr() }

func (l *loopbacks) Close() error {
	l.closing.Do(func() { close(l.closed) })
	defer l.running.Wait()
	return errors.Join(l.both[0].Close(), l.both[1].Close())
}
