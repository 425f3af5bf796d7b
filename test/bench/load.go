package main

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// inFlight is how many publishes a pipelined row has without an answer, over all its queues.
	inFlight = 1024
	// mostWaiting is how many messages may wait for the consumer of a pipelined row, and mostWaitingBytes their size.
	mostWaiting      = 20_000
	mostWaitingBytes = 256 << 20
	// drainTime is how long answers and deliveries may take after the last publish.
	drainTime = 20 * time.Second
)

// warmUp is how long a load runs before a measured part of d.
func warmUp(d time.Duration) time.Duration { return min(d/3, 2*time.Second) }

// saturate publishes as fast as the system confirms, and measures for d. It counts deliveries if the row has consumers,
// and otherwise confirmations.
func (s *stage) saturate(ctx context.Context, m *meter, d time.Duration) (figures, error) {
	w := newWindow(s, inFlight)
	counter := &w.confirmed
	if s.row.consume {
		counter = &s.delivered
	}
	var over atomic.Bool
	var clock sync.WaitGroup
	clock.Go(func() {
		defer over.Store(true)
		if pause(ctx, warmUp(d)) != nil {
			return
		}
		m.start(counter.Load())
		w.timed.Store(true)
		_ = pause(ctx, d) // finish reports it
		w.timed.Store(false)
		m.stop(counter.Load())
	})
	most := int64(min(mostWaiting, mostWaitingBytes/s.row.bytes))
	w.publish(ctx, func(sent int64) bool {
		for s.row.consume && sent-s.delivered.Load() > most && !over.Load() {
			time.Sleep(time.Millisecond)
		}
		return !over.Load()
	})
	clock.Wait()
	if err := w.finish(ctx); err != nil {
		return figures{}, err
	}
	return w.figures(m)
}

// fill publishes the row's messages, and measures from the first publish to the last confirmation.
func (s *stage) fill(ctx context.Context, m *meter) (figures, error) {
	if s.row.feature != nil {
		s.awaitCalm(ctx)
	}
	w := newWindow(s, inFlight)
	w.publish(ctx, func(sent int64) bool { return sent < int64(s.row.preload) })
	if err := w.finish(ctx); err != nil {
		return figures{}, err
	}
	w = newWindow(s, inFlight)
	w.took = make([]time.Duration, 0, s.row.messages)
	w.timed.Store(true)
	m.start(0)
	w.publish(ctx, func(sent int64) bool { return sent < int64(s.row.messages) })
	err := w.finish(ctx)
	m.stop(w.confirmed.Load())
	if err != nil {
		return figures{}, err
	}
	return w.figures(m)
}

// awaitCalm lets the servers finish what the last row has left, such as the deletion of its messages.
func (s *stage) awaitCalm(ctx context.Context) {
	const window, calm = 200 * time.Millisecond, 40 * time.Millisecond
	await(ctx, 5*time.Second, func() bool {
		before, _ := s.servers.cpu() // The meter reports a failure.
		_ = pause(ctx, window)
		after, _ := s.servers.cpu()
		return after-before <= calm
	})
}

// empty consumes what fill has published. It measures from the first delivery to the last, but for at most d.
func (s *stage) empty(ctx context.Context, m *meter, d time.Duration) (figures, error) {
	if f := s.row.feature; f != nil {
		_ = pause(ctx, f.settle) // await reports it
	}
	if s.row.part == partBacklog {
		s.servers.evict()
	}
	s.consume()
	if !await(ctx, drainTime, func() bool { return s.delivered.Load() > 0 }) {
		return figures{}, fmt.Errorf("nothing was delivered within %v", drainTime)
	}
	all := int64(s.row.messages)
	m.start(s.delivered.Load())
	whole := await(ctx, d, func() bool { return s.delivered.Load() >= all })
	m.stop(s.delivered.Load())
	f, err := m.figures()
	if !whole && s.row.part != partFeatures {
		f.note = fmt.Sprintf("stopped after %v, at %d %% of the backlog", d, 100*m.till.messages/all)
	}
	return f, err
}
