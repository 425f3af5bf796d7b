package doctor

import (
	"context"
	"sync"
	"time"
)

const (
	// electionGrace is how long the doctor waits in all for shards that stand still. An election ends sooner.
	electionGrace = 4 * time.Second
	// electionPollInterval is how often the doctor looks whether an election has ended.
	electionPollInterval = 100 * time.Millisecond
)

// grace is that time. It runs while at least one read waits, so a short hand-over leaves time for the next one.
type grace struct {
	mu      sync.Mutex
	length  time.Duration // what was left when the last wait ended
	end     time.Time     // while reads wait
	waiting int
}

// begin returns when the grace ends. The caller calls done, once, when its wait is over.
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

// withGrace bounds the reads of a shard that stands still, so that the other shards are examined too. Any goroutine may
// call it.
func (d *examination) withGrace(ctx context.Context, stalled bool) (context.Context, context.CancelFunc) {
	if !stalled {
		return context.WithCancel(ctx)
	}
	end, done := d.grace.begin()
	ctx, cancel := context.WithDeadline(ctx, end)
	context.AfterFunc(ctx, done)
	return ctx, cancel
}

// afterElection reads again while the last answer shows an election, as long as the grace lasts, and returns the last
// answer. A host knows no leader during a hand-over and just after its start, and neither is a fault.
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
