package engine

import (
	"errors"
	"sync/atomic"

	"github.com/tierq/tierq/queue/code"
)

var errStalled = errors.New("this host is stalled")

// stall fails the proposals and reads that wait for a stalled engine, so that their callers turn to another host.
// Dragonboat itself checks no deadline while it is stalled. Only one goroutine calls set.
type stall struct{ begun atomic.Pointer[chan struct{}] }

func newStall() *stall {
	s := &stall{}
	s.begun.Store(new(make(chan struct{})))
	return s
}

// done returns a channel that is closed if the host is stalled, or when it next stalls.
func (s *stall) done() <-chan struct{} { return *s.begun.Load() }

func (s *stall) set(stalled bool) {
	switch was := s.refusal() != nil; {
	case stalled && !was:
		close(*s.begun.Load())
	case was && !stalled:
		s.begun.Store(new(make(chan struct{})))
	}
}

// refusal returns READ_ONLY_DEGRADED while the host is stalled, and otherwise nil.
func (s *stall) refusal() error {
	select {
	case <-s.done():
		return stalledRefusal()
	default:
		return nil
	}
}

func stalledRefusal() *code.Error {
	return &code.Error{Code: code.ReadOnlyDegraded, Effect: code.EffectNone, RetryAfterMs: 250, Cause: errStalled,
		Text: "this host's disk or engine is stalled, and nothing has changed: repeat at another host, " +
			"and run `tierq doctor`"}
}

// SetStalled records whether the health monitor finds this host stalled. While the host is stalled, its proposals and
// reads fail at once, and those that wait are ended. Only one goroutine may call it.
func (e *Engine) SetStalled(stalled bool) { e.stall.set(stalled) }
