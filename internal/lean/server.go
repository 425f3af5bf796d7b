package lean

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/internal/waitlock"
)

// lingerTime is how long a client may take to read the end of its response. An earlier close could destroy that end.
//
// Closing with unread requests would reset the connection.
const lingerTime = 5 * time.Second

// Server takes over the connections of calls that ask for it. Set the fields before the first request.
type Server struct {
	Pings Pings
	// Accepts says whether a call may keep its connection.
	Accepts func(*http.Request) bool
	// Closed is told of the end of each connection that was taken over, which http.Server no longer reports.
	Closed func(net.Conn)

	mu      sync.Mutex
	open    map[*conn]context.CancelFunc
	stopped bool
	idle    chan struct{} // closed when the server has stopped and no connection is open
}

// Front returns next with the upgrade before it. next gets such a call as a request of HTTP/2.
func (s *Server) Front(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !asksForUpgrade(r) {
			next.ServeHTTP(w, r)
			return
		}
		if r.ContentLength != 0 || !s.Accepts(r) {
			w.Header().Set("Connection", "close")
			http.Error(w, "make this call over HTTP/2", http.StatusHTTPVersionNotSupported)
			return
		}
		socket, buffered, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return // The connection is gone.
		}
		defer s.Closed(socket)
		early, _ := buffered.Peek(buffered.Reader.Buffered()) // The bytes are there.
		s.serve(newConn(socket, early), r, next)
	})
}

// Carries reports whether a request that a handler has got came on a lean connection. HTTP/2 has no header Upgrade.
func Carries(r *http.Request) bool { return r.ProtoMajor == 2 && lists(r.Header, "Upgrade", protocol) }

// asksForUpgrade follows RFC 9110, section 7.8.
func asksForUpgrade(r *http.Request) bool {
	return r.ProtoMajor == 1 && r.ProtoMinor >= 1 &&
		lists(r.Header, "Connection", "Upgrade") && lists(r.Header, "Upgrade", protocol)
}

// lists reports whether a header has the token in its list of values, in any case.
func lists(h http.Header, name, token string) bool {
	for value := range strings.SplitSeq(strings.Join(h.Values(name), ","), ",") {
		if strings.EqualFold(strings.TrimSpace(value), token) {
			return true
		}
	}
	return false
}

func (s *Server) serve(c *conn, r *http.Request, next http.Handler) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(r.Context()))
	defer cancel()
	defer s.leave(c)
	if !s.enter(c, cancel) || s.switchProtocols(c) != nil {
		return
	}
	c.startPings(s.Pings, askedPings(r.Header))
	body, w := &requestBody{c: c, cancel: cancel}, &responseWriter{c: c, header: http.Header{}}
	r = r.WithContext(ctx)
	r.Proto, r.ProtoMajor, r.ProtoMinor, r.ContentLength, r.Body = "HTTP/2.0", 2, 0, -1, body
	next.ServeHTTP(w, r)

	cancel()
	defer time.AfterFunc(lingerTime, func() { c.close(net.ErrClosed) }).Stop()
	if w.WriteHeader(http.StatusOK); c.end() == nil {
		body.discard()
	}
}

func (s *Server) switchProtocols(c *conn) error {
	res := http.Response{StatusCode: http.StatusSwitchingProtocols, ProtoMajor: 1, ProtoMinor: 1,
		Header: http.Header{"Connection": {"Upgrade"}, "Upgrade": {protocol}}}
	s.Pings.ask(res.Header)
	var text bytes.Buffer
	_ = res.Write(&text) // A buffer takes all.
	_, err := c.socket.Write(text.Bytes())
	return err
}

func (s *Server) enter(c *conn, cancel context.CancelFunc) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open == nil {
		s.open = map[*conn]context.CancelFunc{}
	}
	if !s.stopped {
		s.open[c] = cancel
	}
	return !s.stopped
}

func (s *Server) leave(c *conn) {
	c.close(net.ErrClosed)
	s.mu.Lock()
	defer s.mu.Unlock()
	if delete(s.open, c); len(s.open) == 0 && s.idle != nil {
		close(s.idle)
		s.idle = nil
	}
}

// Conns returns how many connections are open.
func (s *Server) Conns() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.open)
}

// Shutdown takes no further connection, lets the open calls go on until ctx ends, and then cuts them off.
func (s *Server) Shutdown(ctx context.Context) {
	idle := make(chan struct{})
	s.mu.Lock()
	if s.stopped = true; len(s.open) == 0 {
		s.mu.Unlock()
		return
	}
	s.idle = idle
	s.mu.Unlock()
	select {
	case <-idle:
	case <-ctx.Done():
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for c, cancel := range s.open {
		c.close(net.ErrClosed)
		cancel()
	}
}

// requestBody ends the call's context when the connection fails.
type requestBody struct {
	c      *conn
	cancel context.CancelFunc

	ended atomic.Bool    // the body is read
	over  atomic.Bool    // the handler has returned, which its reader may outlive
	mu    waitlock.Mutex // held by whoever reads the connection
}

// Read implements io.Reader.
func (b *requestBody) Read(p []byte) (int, error) {
	if b.ended.Load() {
		return 0, io.EOF
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.over.Load() {
		return 0, http.ErrBodyReadAfterClose
	}
	n, err := b.c.frames.Read(p)
	switch {
	case err == io.EOF:
		b.ended.Store(true)
		go b.awaitClose()
	case err != nil && !errors.Is(err, os.ErrDeadlineExceeded): // After its own deadline the handler still answers.
		b.c.close(err)
		b.cancel()
	}
	return n, err
}

// awaitClose reads the pings after the body's end, so that a client that leaves is still noticed.
func (b *requestBody) awaitClose() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, err := b.c.frames.next(); !errors.Is(err, os.ErrDeadlineExceeded) {
		b.c.close(cmp.Or(err, errBadFrame))
		b.cancel()
	}
}

// Close implements io.Closer.
func (b *requestBody) Close() error { return nil }

// discard reads until the connection ends.
func (b *requestBody) discard() {
	b.over.Store(true)
	b.mu.Lock()
	defer b.mu.Unlock()
	_ = b.c.socket.SetReadDeadline(time.Time{}) // It fails on a closed connection.
	_, _ = io.Copy(io.Discard, b.c.socket)
}

// responseWriter also serves http.ResponseController.
type responseWriter struct {
	c       *conn
	header  http.Header
	started bool // guarded by c.writeMu
}

func (w *responseWriter) Header() http.Header { return w.header }

func (w *responseWriter) WriteHeader(status int) {
	w.c.writeMu.Lock()
	defer w.c.writeMu.Unlock()
	w.startLocked(status)
}

func (w *responseWriter) startLocked(status int) {
	if !w.started {
		w.started = true
		w.c.addLocked(kindHead, encodeHead(status, w.header))
	}
}

func (w *responseWriter) Write(p []byte) (int, error) {
	w.c.writeMu.Lock()
	defer w.c.writeMu.Unlock()
	w.startLocked(http.StatusOK)
	return w.c.writeLocked(p)
}

func (w *responseWriter) FlushError() error {
	w.c.writeMu.Lock()
	defer w.c.writeMu.Unlock()
	w.startLocked(http.StatusOK)
	return w.c.flushLocked()
}

func (w *responseWriter) Flush() {
	_ = w.FlushError() // The next write fails too.
}

func (w *responseWriter) SetReadDeadline(t time.Time) error  { return w.c.socket.SetReadDeadline(t) }
func (w *responseWriter) SetWriteDeadline(t time.Time) error { return w.c.socket.SetWriteDeadline(t) }
