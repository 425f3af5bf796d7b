package main

import (
	"context"
	"sync"
	"time"
)

// electionGrace is how long the doctor waits in all for shards that stand still. An election ends sooner.
const electionGrace = 4 * time.Second

// grace is that time. It begins with the first such shard.
type grace struct {
	length time.Duration
	once   sync.Once
	end    time.Time
}

// patience bounds the reads of a shard that stands still, so that the other shards are examined too. Any goroutine may
// call it.
func (d *examination) patience(ctx context.Context, stalled bool) (context.Context, context.CancelFunc) {
	if !stalled {
		return context.WithCancel(ctx)
	}
	d.grace.once.Do(func() { d.grace.end = time.Now().Add(d.grace.length) })
	return context.WithDeadline(ctx, d.grace.end)
}
