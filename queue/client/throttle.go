package client

import (
	"context"

	"github.com/tierq/tierq/queue/code"
)

// throttle limits a stream's batches in flight after BACKPRESSURE, because every try carries a whole batch to a host
// that has too much already. The stream's lock guards it, and the zero value sets no limit.
//
// Each partition slows down on its own, so an overloaded host delays no partition of another host. The price is one
// retried batch for each refused partition.
type throttle struct {
	window   int           // batches that may be in flight; 0: no limit
	finished chan struct{} // closed when a batch leaves the flight; nil while nobody waits for that
}

// hear takes the reason why a try has failed.
func (t *throttle) hear(e *code.Error) {
	if e.Code == code.Backpressure {
		t.window = 1
	}
}

// widen follows a request that has stored something. The limit ends when it has reached most.
func (t *throttle) widen(most int) {
	if t.window > 0 {
		t.window = (t.window + 1) % (most + 1)
	}
}

func (t *throttle) allows(inFlight int) bool { return t.window == 0 || inFlight < t.window }

func (t *throttle) nextFinish() <-chan struct{} {
	if t.finished == nil {
		t.finished = make(chan struct{})
	}
	return t.finished
}

func (t *throttle) batchFinished() {
	if t.finished != nil {
		close(t.finished)
		t.finished = nil
	}
}

// awaitTurn follows a pause of b. After BACKPRESSURE it waits until b is the oldest batch in flight, so that refused
// batches are repeated one at a time and in their order.
func (s *stream) awaitTurn(ctx context.Context, b *batch, refusal *code.Error) error {
	if refusal == nil || refusal.Code != code.Backpressure {
		return nil
	}
	for {
		s.mu.Lock()
		if s.isOldestLocked(b) {
			s.mu.Unlock()
			return nil
		}
		finished := s.throttle.nextFinish()
		s.mu.Unlock()
		select {
		case <-finished:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (s *stream) isOldestLocked(b *batch) bool {
	for other := range s.batches {
		if other.firstSeq < b.firstSeq {
			return false
		}
	}
	return true
}
