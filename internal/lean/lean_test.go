package lean

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// ends are a server that offers the upgrade, and a transport whose fallback answers with status 299.
type ends struct {
	*testing.T
	*Transport
	server   *Server
	url      string
	closed   chan struct{}
	dials    atomic.Int64
	declines atomic.Bool
}

const fellBack = 299

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func connect(t *testing.T, h http.HandlerFunc) *ends {
	e := &ends{T: t, closed: make(chan struct{}, 16)}
	pings := Pings{After: time.Minute, Timeout: time.Minute}
	e.server = &Server{
		Pings: pings, Accepts: func(*http.Request) bool { return !e.declines.Load() },
		Closed: func(net.Conn) { e.closed <- struct{}{} },
	}
	s := httptest.NewServer(e.server.Front(h))
	t.Cleanup(s.Close)
	e.url = s.URL + "/call"
	e.Transport = &Transport{Pings: pings, MaxConns: 2, Dial: e.dialer(s.Listener.Addr().String())}
	e.patience = time.Minute // A busy machine must not make an upgrade late.
	e.Fallback = roundTripper(func(r *http.Request) (*http.Response, error) {
		return &http.Response{StatusCode: fellBack, Body: r.Body}, nil
	})
	return e
}

func (e *ends) dialer(addr string) func(context.Context) (net.Conn, error) {
	return func(ctx context.Context) (net.Conn, error) {
		e.dials.Add(1)
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}
}

func (e *ends) start(ctx context.Context, body io.Reader) *http.Response {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, e.url, body)
	require.NoError(e, err)
	r.Header.Set("Authorization", "Bearer secret")
	res, err := e.RoundTrip(r)
	require.NoError(e, err)
	e.Cleanup(func() { _ = res.Body.Close() })
	return res
}

// silent is a body that neither comes nor ends.
func silent() io.Reader { r, _ := io.Pipe(); return r }

func echo(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Seen", r.Proto+" "+r.URL.Path+" "+r.Header.Get("Authorization"))
	w.WriteHeader(http.StatusAccepted)
	for buf := make([]byte, 100_000); http.NewResponseController(w).Flush() == nil; {
		n, err := r.Body.Read(buf)
		if _, _ = w.Write(buf[:n]); err != nil {
			return
		}
	}
}

func TestCallKeepsItsHeadAndBodies(t *testing.T) {
	e := connect(t, echo)
	data := make([]byte, 2*maxPayloadBytes+1000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	for _, size := range []int{1, copyBytes - frameHeadBytes, copyBytes, len(data)} {
		res := e.start(t.Context(), sender{data[:size]})
		require.Equal(t, http.StatusAccepted, res.StatusCode)
		require.Equal(t, "HTTP/2.0 /call Bearer secret", res.Header.Get("Seen"))
		got, err := io.ReadAll(res.Body)
		require.NoError(t, err)
		require.True(t, bytes.Equal(data[:size], got), size)
		<-e.closed
	}
}

// sender writes its bytes at once.
type sender struct{ data []byte }

func (sender) Read([]byte) (int, error) { panic("a Sender is not read") }
func (sender) Close() error             { return nil }
func (s sender) SendTo(w io.Writer) error {
	_, err := w.Write(s.data)
	return err
}

func TestRefusalReachesAClientThatStillSends(t *testing.T) {
	e := connect(t, func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "no", http.StatusUnauthorized) })
	res := e.start(t.Context(), rand.NewChaCha8([32]byte{}))
	got, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	require.Equal(t, http.StatusUnauthorized, res.StatusCode)
	require.Equal(t, "no\n", string(got))
}

func TestHandlerAnswersAfterItsReadDeadline(t *testing.T) {
	e := connect(t, func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).SetReadDeadline(time.Unix(1, 0))
		if _, err := r.Body.Read(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) && r.Context().Err() == nil {
			_, _ = io.WriteString(w, "too slow")
		}
	})
	got, err := io.ReadAll(e.start(t.Context(), silent()).Body)
	require.NoError(t, err)
	require.Equal(t, "too slow", string(got))
}

func TestClientThatLeavesEndsTheHandler(t *testing.T) {
	for name, body := range map[string]io.Reader{"in the body": silent(), "after it": strings.NewReader("x")} {
		read := make(chan error, 1)
		e := connect(t, func(w http.ResponseWriter, r *http.Request) {
			if name == "in the body" {
				w.(http.Flusher).Flush()
			}
			_, err := io.Copy(io.Discard, r.Body)
			w.(http.Flusher).Flush()
			<-r.Context().Done()
			read <- err
		})
		ctx, cancel := context.WithCancel(t.Context())
		res := e.start(ctx, body)
		cancel()
		require.Equal(t, name == "after it", <-read == nil, "only the end frame ends a body")
		_, err := res.Body.Read(make([]byte, 1))
		require.ErrorIs(t, err, context.Canceled)
		<-e.closed
	}
}

func TestShutdownCutsOpenCalls(t *testing.T) {
	e := connect(t, func(w http.ResponseWriter, r *http.Request) {
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	})
	res := e.start(t.Context(), silent())
	over, cancel := context.WithCancel(t.Context())
	cancel()
	e.server.Shutdown(over)
	_, err := io.ReadAll(res.Body)
	require.Error(t, err, "a cut body must not look complete")
	<-e.closed
	require.Equal(t, fellBack, e.start(t.Context(), silent()).StatusCode)
}

func TestUpgradeIsAskedAsHTTPDefinesIt(t *testing.T) {
	for _, c := range []struct {
		minor               int
		connection, upgrade string
		asked               bool
	}{
		{1, "Upgrade", protocol, true},
		{1, "keep-alive, upgrade", "websocket, TierQ-Lean/1", true},
		{0, "Upgrade", protocol, false},
		{1, "keep-alive", protocol, false},
		{1, "Upgrade", "tierq-lean/2", false},
	} {
		r := &http.Request{ProtoMajor: 1, ProtoMinor: c.minor,
			Header: http.Header{"Connection": {c.connection}, "Upgrade": {c.upgrade}}}
		require.Equal(t, c.asked, asksForUpgrade(r), "%+v", c)
	}
}

func TestFurtherCallsFallBack(t *testing.T) {
	e := connect(t, echo)
	first := e.start(t.Context(), silent())
	e.start(t.Context(), silent())
	require.Equal(t, fellBack, e.start(t.Context(), silent()).StatusCode)
	require.NoError(t, first.Body.Close())
	require.Equal(t, http.StatusAccepted, e.start(t.Context(), silent()).StatusCode)
}

func TestFailedUpgradeFallsBackWithTheWholeBody(t *testing.T) {
	for name, serve := range map[string]func(net.Conn){
		"an older host":     func(c net.Conn) { _, _ = io.WriteString(c, "HTTP/1.1 505 No\r\n\r\n") },
		"another protocol":  func(c net.Conn) { _, _ = io.WriteString(c, "HTTP/1.1 101 Yes\r\nUpgrade: h2c\r\n\r\n") },
		"only HTTP/2":       func(c net.Conn) { _ = c.Close() },
		"a proxy that sits": func(net.Conn) {},
		"an endless head":   func(c net.Conn) { _, _ = c.Write(bytes.Repeat([]byte("HTTP/1.1 "), 1<<16)) },
		"a full host":       nil,
	} {
		e := connect(t, echo)
		e.declines.Store(true)
		if serve != nil {
			e.patience, e.Dial = 10*time.Millisecond, func(context.Context) (net.Conn, error) {
				e.dials.Add(1)
				near, far := net.Pipe()
				go func() { _, _ = far.Read(make([]byte, 4096)); serve(far) }()
				return near, nil
			}
		}
		for range 3 {
			res := e.start(t.Context(), strings.NewReader("body"))
			got, err := io.ReadAll(res.Body)
			require.NoError(t, err)
			require.Equal(t, fellBack, res.StatusCode, name)
			require.Equal(t, "body", string(got), name)
		}
		require.EqualValues(t, 1, e.dials.Load(), name)
	}
}

func TestHostThatWasAwayIsAskedAgain(t *testing.T) {
	e := connect(t, echo)
	dial, refused := e.Dial, &net.OpError{Op: "dial", Err: errors.New("refused")}
	e.Fallback = roundTripper(func(*http.Request) (*http.Response, error) { return nil, refused })
	for _, failure := range []error{refused, io.EOF} {
		e.Dial = func(context.Context) (net.Conn, error) { return nil, failure }
		_, err := e.RoundTrip(httptest.NewRequest(http.MethodPost, e.url, silent()))
		require.ErrorIs(t, err, refused)
	}
	e.Dial = dial
	require.Equal(t, http.StatusAccepted, e.start(t.Context(), silent()).StatusCode)
}
