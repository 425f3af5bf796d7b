package lean

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

const (
	protocol   = "tierq-lean/1"
	pingHeader = "Tierq-Ping-Ms"

	// The bounds of the time between two pings, whatever the other side asks for. A client that needs more pings uses
	// HTTP/2, where it sends them itself.
	minPingEvery = time.Second
	maxPingEvery = time.Minute
	// copyBytes bounds what is copied together for one write.
	copyBytes = 32 << 10
)

var errSilent = errors.New("the connection is lost: the other side has sent no ping")

// Pings say when a side gives a silent connection up. They mean what they mean for HTTP/2.
type Pings struct {
	// After is how long the other side may be silent, and Timeout how much longer its ping may take.
	After, Timeout time.Duration
}

func (p Pings) ask(h http.Header) { h.Set(pingHeader, strconv.FormatInt(p.After.Milliseconds(), 10)) }

func askedPings(h http.Header) time.Duration {
	ms, _ := strconv.ParseUint(h.Get(pingHeader), 10, 31) // 0 if there is none
	return min(max(cmp.Or(time.Duration(ms)*time.Millisecond, maxPingEvery), minPingEvery), maxPingEvery)
}

// conn is either side of an upgraded connection. One goroutine may read while others write.
type conn struct {
	socket net.Conn
	frames frameReader
	began  time.Time // of the times below

	waitsSince atomic.Int64 // when the running read began; 0: none runs
	wroteAt    atomic.Int64

	writeMu sync.Mutex
	out     *[]byte // frames that are not written yet; nil: none
	dataAt  int     // where the last frame of out begins, if that is data; else -1

	mu        sync.Mutex
	timer     *time.Timer
	pings     Pings
	pingEvery time.Duration
	doubted   int64         // the waitsSince of a read that has lasted for pings.After
	doubtedAt time.Duration // when that was noticed
	closed    error         // why; nil while the connection is open
}

var outBuffers = sync.Pool{New: func() any { return new([]byte) }}

// newConn reads early before the socket.
func newConn(socket net.Conn, early []byte) *conn {
	c := &conn{socket: socket, began: time.Now().Add(-1)}
	c.frames.from = bufio.NewReader(io.MultiReader(bytes.NewReader(early), socketReader{c}))
	return c
}

func (c *conn) now() time.Duration { return time.Since(c.began) }

// socketReader notes how long a read waits.
type socketReader struct{ c *conn }

func (r socketReader) Read(p []byte) (int, error) {
	c := r.c
	c.waitsSince.Store(int64(c.now()))
	n, err := c.socket.Read(p)
	c.waitsSince.Store(0)
	if err != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		return n, cmp.Or(c.closed, err)
	}
	return n, nil
}

// close ends all reads and writes. Reads fail with the first reason that was given.
func (c *conn) close(why error) {
	c.mu.Lock()
	c.closed = cmp.Or(c.closed, why)
	if c.timer != nil {
		c.timer.Stop()
	}
	c.mu.Unlock()
	socket := c.socket
	if secure, ok := socket.(*tls.Conn); ok {
		socket = secure.NetConn() // The goodbye of TLS may block, and the end frame makes it needless.
	}
	_ = socket.Close()
}

// startPings pings whenever this side has been silent for every, and watches the other side.
func (c *conn) startPings(own Pings, every time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed == nil {
		c.pings, c.pingEvery = own, every
		c.timer = time.AfterFunc(min(every, own.After), c.look)
	}
}

func (c *conn) look() {
	switch ping, silent := c.judge(); {
	case silent:
		c.close(errSilent)
	case ping && c.writeMu.TryLock(): // A running write says as much as a ping.
		defer c.writeMu.Unlock()
		c.addLocked(kindPing, nil)
		_ = c.flushLocked() // The reader learns of an error too.
	}
}

// judge says what is due, and sets the timer. The timeout runs from the look that has found a read overdue, so a pause
// of this process is not held against the other side.
func (c *conn) judge() (ping, silent bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed != nil {
		return false, false
	}
	now := c.now()
	pingAt := time.Duration(c.wroteAt.Load()) + c.pingEvery
	if ping = pingAt <= now; ping {
		pingAt = now + c.pingEvery
	}
	lookAt := now + c.pings.After
	if since := c.waitsSince.Load(); since != 0 {
		if lookAt = time.Duration(since) + c.pings.After; lookAt <= now {
			if c.doubted != since {
				c.doubted, c.doubtedAt = since, now
			}
			lookAt = c.doubtedAt + c.pings.Timeout
			silent, lookAt = lookAt <= now, min(lookAt, now+c.pings.After)
		}
	}
	c.timer.Reset(min(pingAt, lookAt) - now)
	return ping, silent
}

// addLocked puts a small frame into the buffer.
func (c *conn) addLocked(kind byte, payload []byte) {
	c.beginLocked(kind, len(payload))
	*c.out = append(*c.out, payload...)
}

// beginLocked announces a payload. Data joins the data before it.
func (c *conn) beginLocked(kind byte, length int) {
	if c.out == nil {
		c.out, c.dataAt = outBuffers.Get().(*[]byte), -1
	}
	out := *c.out
	if kind == kindData && c.dataAt >= 0 {
		appendFrameHead(out[:c.dataAt], kind, len(out)-c.dataAt-frameHeadBytes+length) // in place
		return
	}
	if c.dataAt = -1; kind == kindData {
		c.dataAt = len(out)
	}
	*c.out = appendFrameHead(out, kind, length)
}

// writeLocked adds to the body. Small pieces wait for the next flush.
func (c *conn) writeLocked(p []byte) (int, error) {
	for piece := range slices.Chunk(p, maxPayloadBytes-copyBytes) {
		c.beginLocked(kindData, len(piece))
		if len(*c.out)+len(piece) <= copyBytes {
			*c.out = append(*c.out, piece...)
		} else if err := c.flushLocked(piece); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

// flushLocked writes the buffer, and then the rest of its last frame.
func (c *conn) flushLocked(rest ...[]byte) (err error) {
	out := c.out
	if out == nil {
		return nil
	}
	if len(rest) == 0 {
		_, err = c.socket.Write(*out)
	} else {
		all := append(net.Buffers{*out}, rest...)
		_, err = all.WriteTo(c.socket)
	}
	c.wroteAt.Store(int64(c.now()))
	c.out, *out = nil, (*out)[:0]
	outBuffers.Put(out)
	return err
}

// Write sends the next bytes of the body at once.
func (c *conn) Write(p []byte) (int, error) {
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	n, err := c.writeLocked(p)
	return n, cmp.Or(err, c.flushLocked())
}

// end completes the body that this side sends.
func (c *conn) end() error {
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	c.addLocked(kindEnd, nil)
	return c.flushLocked()
}
