package client

import (
	"context"
	"sync"
	"time"
)

// consumers counts a client's running calls of Consume, so that Close can end them in good order. A stream that was
// merely cut would cost its messages an attempt.
type consumers struct {
	closing context.Context // ends when Close begins
	begin   context.CancelFunc

	mu      sync.Mutex
	running int
	idle    chan struct{} // closed when Close has begun and no consumer runs
}

func newConsumers() *consumers {
	s := &consumers{idle: make(chan struct{})}
	s.closing, s.begin = context.WithCancel(context.Background())
	return s
}

// add counts a new consumer, unless Close has begun.
func (s *consumers) add() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing.Err() != nil {
		return false
	}
	s.running++
	return true
}

func (s *consumers) done() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running--; s.running == 0 && s.closing.Err() != nil {
		close(s.idle)
	}
}

// stop interrupts the consumers, and waits for them until ctx ends or closeTimeout has passed. That bound holds if a
// handler ignores its context, or is itself the caller.
func (s *consumers) stop(ctx context.Context) {
	s.mu.Lock()
	s.begin()
	running := s.running
	s.mu.Unlock()
	if running == 0 {
		return
	}
	select {
	case <-s.idle:
	case <-ctx.Done():
	case <-time.After(closeTimeout):
	}
}
