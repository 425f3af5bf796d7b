package main

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"
)

const (
	// idleAfter is the time from the creation of the last queue to the measurement of an idle fleet, which takes
	// idleTime.
	idleAfter = 20 * time.Second
	idleTime  = 10 * time.Second
	// coldTime is the time from the first publish of a delayed message to the first due time. The queues go cold
	// meanwhile. dueTime is the time over which the messages become due.
	coldTime = 80 * time.Second
	dueTime  = time.Minute
)

var (
	idleRow = row{name: "idle, 20 s after creating 9,000 queues", part: partIdle, kind: idling, queues: 9000}
	coldRow = row{name: "5,000 delays in 2,000 cold queues, due to handled", part: partCold, kind: waking, bytes: 256,
		queues: 2000, messages: 5000, consume: true, config: "cold: {after: 10s}\n"}
)

// idle measures servers that have nothing to do.
func (s *stage) idle(ctx context.Context, m *meter) (figures, error) {
	if err := pause(ctx, idleAfter); err != nil {
		return figures{}, err
	}
	m.start(0)
	err := pause(ctx, idleTime)
	m.stop(1)
	if err != nil {
		return figures{}, err
	}
	f, err := m.figures()
	return figures{cores: f.cores, peakBytes: f.peakBytes}, err
}

// wake publishes delayed messages that become due at an even rate, and times each from its due time to its handler.
func (s *stage) wake(ctx context.Context, m *meter) (figures, error) {
	n := s.row.messages
	l := &openLoop{trial: trial{rate: n / int(dueTime.Seconds())}, stage: s, id: 1, took: make([]atomic.Int64, n)}
	l.began = time.Now().Add(coldTime).Truncate(time.Millisecond)
	s.loop.Store(l)
	for l.sent < n && await(ctx, drainTime, func() bool { return int64(l.sent)-l.count() < callers }) {
		due := l.began.Add(l.due(l.sent).Round(time.Millisecond))
		s.peer.(featurePeer).AsyncAt(ctx, l.sent%s.row.queues, l.nextBody(), due, l.note)
		l.sent++
	}
	if err := pause(ctx, time.Until(l.began)); err != nil {
		return figures{}, err
	}
	if err := l.check(int64(n)); err != nil {
		return figures{}, fmt.Errorf("at the first due time: %w", err)
	}
	m.start(0)
	await(ctx, 2*dueTime, l.drained)
	m.stop(l.handled.Load())
	if left := int64(n) - l.handled.Load(); left > 0 {
		return figures{}, fmt.Errorf("%d of %d messages were not delivered within %v", left, n, 2*dueTime)
	}
	f, err := m.figures()
	f.time(l.latencies())
	return f, err
}
