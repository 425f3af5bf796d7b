package client

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"time"

	"connectrpc.com/connect"
)

const (
	// probeAlone is how long the probe with an open body runs before the one without a body starts.
	probeAlone = 50 * time.Millisecond
	// probeGrace is how long the open probe may take after the other one is answered, plus the time that one took.
	probeGrace = 150 * time.Millisecond
)

var errStreamsHeld = errors.New("a proxy holds each request back until its end")

// streamGate opens the HTTP/2 streams to one address, unless a proxy there waits for the end of each request, as
// nginx's proxy_pass does. The gate finds that out before a stream sends anything, so the caller can change to unary
// calls with no outcome in doubt. Safe for concurrent use.
//
// A probe is a stream with an unknown compression. A host refuses it without reading the body, and in the form of a
// streamed response, which Go's proxies pass on at once. If the probe is answered without a body, but not with a body
// that stays open, streams are held. A host that hangs answers neither, and so is not taken for such a proxy.
//
// The client also probes whether a port without TLS speaks HTTP/2 (dial.go). Each check costs a round trip.
type streamGate struct {
	c    *Client
	next http.RoundTripper

	mu      sync.Mutex
	passes  bool        // final: a stream that stays silent later has its own fallback
	heldAt  time.Time   // when streams were last found held; zero: never
	running *probeRound // nil: none
}

// probeRound is one pair of probes. Its results are set when done is closed.
type probeRound struct {
	done   chan struct{}
	passes bool
	err    error
}

// RoundTrip implements http.RoundTripper.
func (g *streamGate) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := g.admit(r); err != nil {
		_ = r.Body.Close()
		return nil, err
	}
	return g.next.RoundTrip(r)
}

// admit waits only for the first verdict. An old verdict against streams is checked again in the background.
func (g *streamGate) admit(r *http.Request) error {
	g.mu.Lock()
	passes, held := g.passes, !g.heldAt.IsZero()
	if !passes && g.running == nil && time.Since(g.heldAt) >= pollFor {
		g.running = &probeRound{done: make(chan struct{})}
		go g.run(g.running, r.Clone(g.c.base)) // It ends with the client.
	}
	round := g.running
	g.mu.Unlock()
	if !passes && !held {
		select {
		case <-round.done:
		case <-r.Context().Done():
			return r.Context().Err()
		}
		if round.err != nil {
			return round.err
		}
		passes = round.passes
	}
	if !passes {
		return connect.NewError(connect.CodeUnimplemented, errStreamsHeld)
	}
	return nil
}

func (g *streamGate) run(round *probeRound, like *http.Request) {
	defer close(round.done)
	round.passes, round.err = g.compare(like)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.running, g.passes = nil, round.passes
	if !round.passes && round.err == nil {
		g.heldAt = time.Now()
	}
}

func (g *streamGate) compare(like *http.Request) (passes bool, _ error) {
	ctx, cancel := context.WithTimeout(like.Context(), g.c.opts.AttemptTimeout)
	defer cancel()
	body, writer := io.Pipe()
	defer writer.CloseWithError(context.Canceled)
	open := make(chan error, 1)
	go func() { open <- g.probe(ctx, like, body) }()
	select {
	case err := <-open:
		return err == nil, err
	case <-time.After(probeAlone):
	}
	held := make(chan error, 1)
	go func() {
		began := time.Now()
		err := g.probe(ctx, like, http.NoBody)
		select {
		case <-time.After(probeGrace + time.Since(began)):
		case <-ctx.Done():
			err = ctx.Err()
		}
		held <- err
	}()
	select {
	case err := <-open:
		return err == nil, err
	case err := <-held:
		return false, err
	}
}

// probe returns nil for any response.
func (g *streamGate) probe(ctx context.Context, like *http.Request, body io.ReadCloser) error {
	r := like.Clone(ctx)
	r.Header.Set("Connect-Content-Encoding", "probe")
	r.Body, r.GetBody, r.ContentLength = body, nil, 0
	res, err := g.next.RoundTrip(r)
	if err == nil {
		_ = body.Close()
		_ = res.Body.Close()
	}
	return err
}
