package doctor

import (
	"context"
	"sync"
	"time"
)

const (
	// electionGrace is the total time that the doctor waits for shards without a working leader. A normal election ends
	// sooner.
	electionGrace = 4 * time.Second
	// electionPollInterval is how often the doctor polls to see whether an election has ended.
	electionPollInterval = 100 * time.Millisecond
)

// grace is the time budget that all waits for a leader share. The budget is used up only while at least one read is
// waiting, so a short leader transfer leaves time for a later one.
type grace struct {
	mu sync.Mutex
	// length is the budget that remained when the last wait ended.
	length time.Duration
	// end is the deadline of the current waits. It is valid while waiting > 0.
	end     time.Time
	waiting int
}

// begin registers a wait, and returns the time at which the budget runs out. The caller must call done exactly once
// when its wait is over.
func (g *grace) begin() (end time.Time, done func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.waiting++; g.waiting == 1 {
		g.end = time.Now().Add(g.length)
	}
	return g.end, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.waiting--
		g.length = time.Until(g.end)
	}
}

// withGrace returns a context for reading a shard. If the shard is stalled, the context ends when the time that all
// waits for a leader share (see grace) runs out, so that one stalled shard cannot keep the doctor from examining the
// others. withGrace is safe for concurrent use.
func (d *examination) withGrace(ctx context.Context, stalled bool) (context.Context, context.CancelFunc) {
	if !stalled {
		return context.WithCancel(ctx)
	}
	end, done := d.grace.begin()
	ctx, cancel := context.WithDeadline(ctx, end)
	context.AfterFunc(ctx, done)
	return ctx, cancel
}

// afterElection repeats the call read while the function elects reports that the latest response shows an election, and
// returns the latest response. It gives up when the time that all waits for a leader share (see grace) runs out. The
// wait avoids false alarms: a host briefly knows no leader during a leader transfer, and just after its own start.
func afterElection[T any](
	ctx context.Context, d *examination, last T, elects func(T) bool, read func(context.Context) (T, error),
) T {
	ctx, done := d.withGrace(ctx, elects(last))
	defer done()
	for elects(last) {
		select {
		case <-time.After(electionPollInterval):
		case <-ctx.Done():
			return last
		}
		if now, err := read(ctx); err == nil {
			last = now
		}
	}
	return last
}
