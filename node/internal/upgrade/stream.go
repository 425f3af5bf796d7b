package upgrade

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

const (
	// readBytes is the buffer of a connection. Small requests for many partitions share one read.
	readBytes = 16 << 10
	// lastWordTimeout is how long the end of a stream waits for its client to read and close.
	lastWordTimeout = 2 * time.Second
)

// longAgo is a deadline that interrupts a read or write at once.
var longAgo = time.Unix(1, 0)

// stream is an upgraded connection, as the body and the ResponseWriter of a call. One goroutine may read while another
// writes.
type stream struct {
	conn   net.Conn
	in     *bufio.Reader
	out    *bufio.Writer
	header http.Header // never sent
	end    context.CancelCauseFunc
	heard  atomic.Bool // since the last look for idleness
}

func newStream(conn net.Conn, buffered *bufio.ReadWriter, end context.CancelCauseFunc) *stream {
	early, _ := buffered.Peek(buffered.Reader.Buffered()) // Buffered bytes can always be peeked.
	from := io.MultiReader(bytes.NewReader(bytes.Clone(early)), conn)
	return &stream{
		conn: conn, in: bufio.NewReaderSize(from, readBytes), out: buffered.Writer, header: http.Header{}, end: end,
	}
}

func (s *stream) switchProtocols() error {
	_, _ = s.out.WriteString("HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: " +
		tierqv1.PublishUpgrade + "\r\n\r\n") // Flush repeats an error.
	return s.out.Flush()
}

// Read ends the call's context with the connection. TCP does not tell a closed direction from a client that is gone.
func (s *stream) Read(p []byte) (int, error) {
	n, err := s.in.Read(p)
	s.heard.Store(true)
	if err != nil {
		s.end(nil)
	}
	return n, err
}

// Close implements the body's Close. The connection stays open for the answers.
func (s *stream) Close() error { return nil }

func (s *stream) Header() http.Header { return s.header }

func (s *stream) WriteHeader(int) {}

func (s *stream) Write(p []byte) (int, error) { return s.out.Write(p) }

// Flush implements http.Flusher.
func (s *stream) Flush() {
	_ = s.out.Flush() // The next write fails too.
}

// FlushError serves http.ResponseController, as the two deadlines do.
func (s *stream) FlushError() error { return s.out.Flush() }

func (s *stream) SetReadDeadline(t time.Time) error { return s.conn.SetReadDeadline(t) }

func (s *stream) SetWriteDeadline(t time.Time) error { return s.conn.SetWriteDeadline(t) }

// dismiss makes the handler stop reading, answer what it has read, and end the stream with a refusal.
func (s *stream) dismiss(why *code.Error) {
	s.end(why)
	_ = s.conn.SetReadDeadline(longAgo) // A deadline fails only on a closed connection.
	_ = s.conn.SetWriteDeadline(time.Now().Add(lastWordTimeout))
}

// watchIdle dismisses the stream once a whole interval has passed without a read. The watch ends with ctx.
func (s *stream) watchIdle(ctx context.Context) {
	for tick := time.Tick(idleTimeout); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
		if !s.heard.Swap(false) {
			s.dismiss(code.New(code.Unavailable, "the stream was idle: open another one"))
		}
	}
}

// hangUp sends what is left, and closes. Unread requests are discarded first: a close with unread bytes resets the
// connection, and the client would lose the last answers.
func (s *stream) hangUp() {
	defer s.conn.Close()
	_ = s.conn.SetDeadline(time.Now().Add(lastWordTimeout))
	half, ok := s.conn.(interface{ CloseWrite() error })
	if s.out.Flush() == nil && ok && half.CloseWrite() == nil {
		_, _ = io.Copy(io.Discard, s.conn)
	}
}
