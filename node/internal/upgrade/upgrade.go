// Package upgrade gives a publish stream a connection of its own, taken over from HTTP/1.1. A small publish then passes
// neither the frames nor the goroutines of HTTP/2.
//
// The package only carries bytes. The handlers behind it see a PublishStream call over HTTP/2, so tokens, quotas,
// limits and the decoder are the same code on both carriers.
package upgrade

import (
	"context"
	"net/http"
	"sync"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/code"
)

// idleTimeout ends a stream whose client has sent nothing for between one and two such times. The connection has no
// pings, and a frozen client would keep its seat for ever.
const idleTimeout = time.Minute

// Front takes over the connections that ask for it, and passes all other requests on. Safe for concurrent use.
type Front struct {
	next    http.Handler
	hasRoom func() bool

	mu      sync.Mutex
	open    map[*stream]struct{}
	closing bool
	served  sync.WaitGroup
}

// NewFront stands before next. hasRoom says whether the host can spare a connection for one stream.
func NewFront(next http.Handler, hasRoom func() bool) *Front {
	return &Front{next: next, hasRoom: hasRoom, open: map[*stream]struct{}{}}
}

func wanted(r *http.Request) bool {
	return r.ProtoMajor == 1 && r.Method == http.MethodGet && r.ContentLength == 0 &&
		r.URL.Path == tierqv1connect.StreamServicePublishStreamProcedure &&
		r.Header.Get("Upgrade") == tierqv1.PublishUpgrade
}

// ServeHTTP returns when the connection of an upgraded stream is closed.
func (f *Front) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !wanted(r) {
		f.next.ServeHTTP(w, r)
		return
	}
	ctx, end := context.WithCancelCause(r.Context())
	defer end(nil)
	s := f.accept(w, end)
	if s == nil {
		w.Header().Set("Connection", "close")
		http.Error(w, "this host upgrades no connection now: use HTTP/2", http.StatusServiceUnavailable)
		return
	}
	defer f.leave(s)
	go s.watchIdle(ctx)
	if s.switchProtocols() == nil {
		f.next.ServeHTTP(s, asCall(ctx, r, s))
	}
}

// accept takes the connection over, or returns nil.
func (f *Front) accept(w http.ResponseWriter, end context.CancelCauseFunc) *stream {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closing || !f.hasRoom() {
		return nil
	}
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return nil
	}
	s := newStream(conn, buffered, end)
	f.open[s] = struct{}{}
	f.served.Add(1)
	return s
}

func (f *Front) leave(s *stream) {
	s.hangUp()
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.open, s)
	f.served.Done()
}

// asCall returns the call that an upgraded connection stands for.
func asCall(ctx context.Context, r *http.Request, body *stream) *http.Request {
	call := r.Clone(ctx)
	call.Method, call.Proto, call.ProtoMajor, call.ProtoMinor = http.MethodPost, "HTTP/2.0", 2, 0
	call.Body, call.ContentLength = body, -1
	call.Header.Set("Content-Type", "application/connect+proto")
	call.Header.Set(tierqv1.AnswersHeader, tierqv1.AnswersNumbered)
	return call
}

// Open returns the number of upgraded connections.
func (f *Front) Open() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.open)
}

// Shutdown ends the streams, which http.Server does not know of. They answer what they have read until ctx ends.
func (f *Front) Shutdown(ctx context.Context) {
	f.each(func(s *stream) { s.dismiss(code.New(code.ShuttingDown, "")) })
	done := make(chan struct{})
	go func() { f.served.Wait(); close(done) }()
	select {
	case <-done:
	case <-ctx.Done():
		f.each(func(s *stream) { go s.conn.Close() }) // The close of a TLS connection may wait.
	}
}

func (f *Front) each(do func(*stream)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closing = true
	for s := range f.open {
		do(s)
	}
}
