package lean

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync"
	"time"
)

const (
	// upgradeTime is how long the answer to an upgrade may take, or four times as long as the dial. A proxy may sit on
	// the request, and the caller needs the rest of its time for the other way.
	upgradeTime = 500 * time.Millisecond
	// declinedFor is how long no upgrade is tried after one has failed.
	//
	// Older hosts and many proxies do not support the upgrade.
	declinedFor = 5 * time.Minute
)

// Transport makes the streaming calls to one address. Safe for concurrent use.
type Transport struct {
	// Dial connects, with TLS for HTTP/1.1 if the calls use TLS.
	Dial  func(context.Context) (net.Conn, error)
	Pings Pings
	// MaxConns bounds the open connections. Further calls go to Fallback.
	MaxConns int
	// Fallback makes the calls that get no connection of their own.
	Fallback http.RoundTripper

	patience time.Duration // replaces upgradeTime in tests

	mu         sync.Mutex
	conns      int
	declinedAt time.Time
}

// Sender is a request's body that writes itself, without a copy. SendTo returns at the body's end or after Close. Each
// write leaves at once, and any goroutine may write until SendTo returns.
type Sender interface{ SendTo(io.Writer) error }

// RoundTrip implements http.RoundTripper. The request must have a body.
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	if t.Pings.After < minPingEvery || t.Pings.Timeout <= 0 || !t.take() {
		return t.fallBack(r)
	}
	c, err := t.upgrade(r)
	if err == nil {
		return t.call(c, r)
	}
	t.release()
	if failed, ok := errors.AsType[*net.OpError](err); ok && failed.Op == "dial" {
		_ = r.Body.Close()
		return nil, err
	}
	t.decline(time.Now())
	return t.fallBack(r)
}

func (t *Transport) fallBack(r *http.Request) (*http.Response, error) {
	res, err := t.Fallback.RoundTrip(r)
	if err != nil && r.Context().Err() == nil {
		t.decline(time.Time{}) // The upgrade was not at fault.
	}
	return res, err
}

func (t *Transport) take() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.conns >= t.MaxConns || time.Since(t.declinedAt) < declinedFor {
		return false
	}
	t.conns++
	return true
}

func (t *Transport) release() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.conns--
}

func (t *Transport) decline(at time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.declinedAt = at
}

// upgrade returns a connection on which the call has begun. It leaves the request's body alone.
func (t *Transport) upgrade(r *http.Request) (*conn, error) {
	began := time.Now()
	socket, err := t.Dial(r.Context())
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), max(cmp.Or(t.patience, upgradeTime), 4*time.Since(began)))
	defer cancel()
	inTime := context.AfterFunc(ctx, func() { _ = socket.SetDeadline(time.Unix(1, 0)) })
	answer := bufio.NewReader(io.LimitReader(socket, maxHeadBytes))
	header, err := t.ask(socket, answer, r)
	early, _ := answer.Peek(answer.Buffered()) // The bytes are there.
	c := newConn(socket, bytes.Clone(early))
	if !inTime() {
		err = ctx.Err()
	}
	if err != nil {
		c.close(err)
		return nil, err
	}
	c.startPings(t.Pings, askedPings(header))
	return c, nil
}

func (t *Transport) ask(socket net.Conn, answer *bufio.Reader, r *http.Request) (http.Header, error) {
	head := &http.Request{Method: r.Method, URL: r.URL, Host: r.Host, Header: r.Header.Clone()}
	head.Header.Set("Connection", "Upgrade")
	head.Header.Set("Upgrade", protocol)
	t.Pings.ask(head.Header)
	if err := head.Write(socket); err != nil {
		return nil, err
	}
	res, err := http.ReadResponse(answer, head)
	if err != nil {
		return nil, err
	}
	if res.StatusCode != http.StatusSwitchingProtocols || !lists(res.Header, "Upgrade", protocol) {
		return nil, fmt.Errorf("the upgrade is answered with status %d", res.StatusCode)
	}
	return res.Header, nil
}

// call sends the request's body in the background, and waits for the response's head.
func (t *Transport) call(c *conn, r *http.Request) (*http.Response, error) {
	ctx := r.Context()
	if trace := httptrace.ContextClientTrace(ctx); trace != nil && trace.GotConn != nil {
		trace.GotConn(httptrace.GotConnInfo{Conn: c.socket})
	}
	free := sync.OnceFunc(func() {
		c.close(cmp.Or(ctx.Err(), http.ErrBodyReadAfterClose))
		_ = r.Body.Close()
		t.release()
	})
	stop := context.AfterFunc(ctx, free)
	body := &responseBody{c: c, close: func() { stop(); free() }}
	go send(c, r.Body)
	status, header, err := c.frames.readHead()
	if err != nil {
		body.close()
		return nil, err
	}
	return &http.Response{
		Status: fmt.Sprintf("%d %s", status, http.StatusText(status)), StatusCode: status, Header: header,
		Proto: "HTTP/2.0", ProtoMajor: 2, ContentLength: -1, Body: body, Request: r,
	}, nil
}

// send leaves the connection open after a failed write: the reader may still learn why the server has ended the call.
func send(c *conn, body io.ReadCloser) {
	defer body.Close()
	var err error
	if s, ok := body.(Sender); ok {
		err = s.SendTo(c)
	} else {
		_, err = io.Copy(c, body)
	}
	if _, unwritten := errors.AsType[*net.OpError](err); err == nil {
		_ = c.end()
	} else if !unwritten {
		c.close(err)
	}
}

// responseBody frees the connection at the body's end.
type responseBody struct {
	c     *conn
	close func()
}

// Read implements io.Reader.
func (b *responseBody) Read(p []byte) (int, error) {
	n, err := b.c.frames.Read(p)
	if err != nil {
		b.close()
	}
	return n, err
}

// Close implements io.Closer. It may run beside a Read.
func (b *responseBody) Close() error {
	b.close()
	return nil
}
