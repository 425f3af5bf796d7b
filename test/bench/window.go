package main

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// answers counts the outcomes of publishes.
type answers struct {
	confirmed, failed atomic.Int64
	first             atomic.Pointer[error]
}

func (a *answers) note(err error) {
	if err == nil {
		a.confirmed.Add(1)
		return
	}
	kept := err // only a failure pays for the allocation
	a.first.CompareAndSwap(nil, &kept)
	a.failed.Add(1)
}

func (a *answers) count() int64 { return a.confirmed.Load() + a.failed.Load() }

// check returns an error unless all of so many publishes are confirmed.
func (a *answers) check(sent int64) error {
	if n := a.failed.Load(); n > 0 {
		return fmt.Errorf("%d of %d publishes failed, the first with: %w", n, sent, *a.first.Load())
	}
	if n := sent - a.confirmed.Load(); n > 0 {
		return fmt.Errorf("%d of %d publishes were not answered within %v", n, sent, drainTime)
	}
	return nil
}

// window is a closed loop: it keeps a number of publishes in flight, and times their confirmations.
type window struct {
	answers
	stage *stage
	free  chan *slot
	sent  int64
	// timed says that the measured part is running.
	timed atomic.Bool

	mu   sync.Mutex
	took []time.Duration
}

// slot is the place of one publish in flight. Slots are used again, so the load allocates nothing for a publish.
type slot struct {
	began time.Time
	done  func(error)
}

func newWindow(s *stage, size int) *window {
	w := &window{stage: s, free: make(chan *slot, size)}
	for range size {
		sl := &slot{}
		sl.done = func(err error) {
			w.answered(sl.began, err)
			w.free <- sl
		}
		w.free <- sl
	}
	return w
}

func (w *window) answered(began time.Time, err error) {
	if err == nil && w.timed.Load() {
		took := time.Since(began)
		w.mu.Lock()
		w.took = append(w.took, took)
		w.mu.Unlock()
	}
	w.note(err)
}

// publish sends messages while more says so, and until ctx ends or a publish fails.
func (w *window) publish(ctx context.Context, more func(sent int64) bool) {
	s := w.stage
	for ; w.failed.Load() == 0 && more(w.sent); w.sent++ {
		var sl *slot
		select {
		case sl = <-w.free:
		case <-ctx.Done():
			return
		}
		client, queue := s.route(w.sent)
		sl.began = time.Now()
		if body := s.bodies.next(s.row.bytes); s.row.kind == synchronous {
			sl.done(s.peer.Sync(ctx, queue, body))
		} else {
			s.peer.Async(ctx, client, queue, body, sl.done)
		}
	}
}

// finish waits for the answers, and returns an error unless every publish is confirmed.
func (w *window) finish(ctx context.Context) error {
	await(ctx, drainTime, func() bool { return w.count() >= w.sent })
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return w.check(w.sent)
}

// figures adds the times of the confirmations to the meter's figures.
func (w *window) figures(m *meter) (figures, error) {
	f, err := m.figures()
	w.mu.Lock()
	defer w.mu.Unlock()
	f.time(w.took)
	return f, err
}
