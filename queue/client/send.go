package client

import (
	"context"
	"errors"
	"net/http/httptrace"
	"sync"
	"time"

	"connectrpc.com/connect"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// A batch's first try is direct if its host has a pipe that works: the stream puts the request into the pipe, and the
// pipe's reader settles the answer. Such a try needs no goroutine, context or timer. Every other try is made by a
// goroutine that drives the batch, and knows about redirects and pauses.

// directTry is a batch's first try while it is in a pipe.
type directTry struct {
	errand
	s    *stream
	b    *batch
	pipe *pipe
	link *link
	req  *tierqv1.PublishRequest
	sent []*item
}

// sendLocked sends a new batch.
func (s *stream) sendLocked(b *batch) {
	s.c.wg.Add(1)
	if s.sendDirectLocked(b) {
		return
	}
	turn, placed := s.lastSent, make(chan struct{})
	if s.inLine {
		s.lastSent = placed
	}
	b.placed = sync.OnceFunc(func() { close(placed) })
	s.driveLocked(b, func() {
		if b.inLine && turn != nil {
			select {
			case <-turn:
			case <-b.ctx.Done():
			}
		}
		req, sent := s.request(b)
		s.run(b, req, sent, nil)
	})
}

// driveLocked gives b a context and a goroutine.
func (s *stream) driveLocked(b *batch, drive func()) {
	s.bindLocked(b)
	s.c.senders.Do(func() {
		defer s.c.wg.Done()
		defer b.cancel(nil)
		defer b.placed()
		drive()
	})
}

func (s *stream) bindLocked(b *batch) {
	if b.ctx != nil {
		return
	}
	timed, stop := context.WithDeadline(s.c.base, b.deadline)
	ctx, cancel := context.WithCancelCause(timed)
	b.ctx, b.cancel = ctx, func(cause error) { cancel(cause); stop() }
}

// allPlacedLocked reports whether every earlier batch has its place in the order.
func (s *stream) allPlacedLocked() bool {
	select {
	case <-s.lastSent:
		s.lastSent = nil
	default:
	}
	return s.lastSent == nil
}

func (s *stream) sendDirectLocked(b *batch) bool {
	if !s.allPlacedLocked() || !s.pipes() || !b.began.Before(b.deadline) {
		return false
	}
	d := &directTry{s: s, b: b}
	if d.link, _, _ = s.c.router.pick(s.route(), ""); d.link == nil {
		return false
	}
	if d.pipe = s.c.apisOf(d.link.addr).pipes.proven(s.key); d.pipe == nil {
		return false
	}
	d.req, d.sent = s.requestLocked(b)
	frame, err := newFrame(d.req)
	if err != nil {
		return false
	}
	left, first := b.deadline.Sub(b.began), tries{c: s.c, h: s.how()}
	d.errand = errand{frame: frame, began: b.began, due: b.began.Add(min(first.within(left), left)), done: d.answered}
	if !d.pipe.add(&d.errand) {
		return false
	}
	b.direct = d
	return true
}

// answered runs in the pipe's reader or timer.
func (d *directTry) answered(a pipeAnswer) {
	s, b := d.s, d.b
	s.served(d.link.addr, time.Since(d.began), a)
	if a.err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		d.failedLocked(a.err, a.sent)
		return
	}
	d.link.answered()
	pause, more := s.take(b, d.sent, a.res, nil, d.link.addr)
	if !more {
		s.c.wg.Done()
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.driveLocked(b, func() {
		if s.rest(b, pause) {
			req, sent := s.request(b)
			s.run(b, req, sent, nil)
		}
	})
}

// failedLocked goes on with the batch under the same seqs, as after any other try.
func (d *directTry) failedLocked(err error, sent bool) {
	first := &failedTry{link: d.link, began: d.began, sent: sent, err: err}
	d.s.driveLocked(d.b, func() { d.s.run(d.b, d.req, d.sent, first) })
}

// cancelLocked ends the tries of a batch that nobody waits for.
func (s *stream) cancelLocked(b *batch, cause error) {
	s.bindLocked(b)
	b.cancel(cause)
	if d := b.direct; d != nil {
		if withdrawn, sent := d.pipe.withdraw(&d.errand); withdrawn {
			d.failedLocked(cause, sent)
		}
	}
}

// publishStub is how a driven batch is sent: by a pipe, or by a unary call where streams are not to be had. placed is
// called once the request has its place in the order.
func (s *stream) publishStub(placed func()) stub[tierqv1.PublishRequest, tierqv1.PublishResponse] {
	type answer = connect.Response[tierqv1.PublishResponse]
	return func(a *apis) method[tierqv1.PublishRequest, tierqv1.PublishResponse] {
		return func(ctx context.Context, r *connect.Request[tierqv1.PublishRequest]) (*answer, error) {
			for s.pipes() {
				res, err := s.publishBy(ctx, a.pipes.pipeFor(s.key), r.Msg, placed)
				switch {
				case err == nil:
					return connect.NewResponse(res), nil
				case (err == errUnsent || err == errNoStreams) && ctx.Err() == nil:
					continue // by a new one, or by none
				}
				return nil, err
			}
			defer placed()
			return a.queue().Publish(ctx, r)
		}
	}
}

// publishBy sends one request and waits for its answer. errUnsent: the pipe had ended before.
func (s *stream) publishBy(ctx context.Context, p *pipe, req *tierqv1.PublishRequest,
	placed func()) (*tierqv1.PublishResponse, error) {
	frame, err := newFrame(req)
	if err != nil {
		return nil, code.New(code.InvalidArgument, "the publish cannot be encoded: %v", err)
	}
	answer := make(chan pipeAnswer, 1)
	e := &errand{frame: frame, began: time.Now(), done: func(a pipeAnswer) { answer <- a }}
	if !p.add(e) {
		return nil, errUnsent
	}
	placed()
	var a pipeAnswer
	select {
	case a = <-answer:
	case <-ctx.Done():
		if withdrawn, sent := p.withdraw(e); withdrawn {
			a = pipeAnswer{err: ctx.Err(), sent: sent}
		} else {
			a = <-answer
		}
	}
	s.served(p.host.addr, time.Since(e.began), a)
	s.pipeTried(p, a)
	if t := httptrace.ContextClientTrace(ctx); a.sent && a.err != errNoStreams && t != nil && t.GotConn != nil {
		t.GotConn(httptrace.GotConnInfo{}) // The call learns that its request may have been on the wire.
	}
	return a.res, a.err
}

// served notes how long an answer took, and how long by its host.
func (s *stream) served(host string, took time.Duration, a pipeAnswer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fill.heard(host, took, a.served)
	s.fill.bodiesInLog = a.bodiesInLog
}

// pipes reports whether streams are to be tried.
func (s *stream) pipes() bool {
	s.pipeMu.Lock()
	defer s.pipeMu.Unlock()
	return s.unaryUntil.IsZero() || !s.c.opts.Clock.Now().Before(s.unaryUntil)
}

// silentPipes is how many pipes in a row may end without an answer before requests go by unary calls: a proxy may hold
// streams back.
const silentPipes = 3

// pipeTried notes how a try on a pipe went.
func (s *stream) pipeTried(p *pipe, a pipeAnswer) {
	usable, proven := p.state()
	s.pipeMu.Lock()
	defer s.pipeMu.Unlock()
	switch {
	case proven, refusedAtTheDoor(a.err), isBackpressure(a.err): // No proxy has held the pipe back.
		s.silent = 0
	case !usable && p != s.silentPipe:
		s.silentPipe = p
		s.silent++
	}
	if errors.Is(a.err, errNoStreams) || s.silent >= silentPipes {
		s.silent = 0
		s.unaryUntil = s.c.opts.Clock.Now().Add(pollFor)
	}
}
