package main

import (
	"context"
	"time"
)

// electionGrace is how long the doctor waits in all for shards that stand still. An election ends sooner.
const electionGrace = 5 * time.Second

// patience bounds the reads of a shard that stands still, so that the other shards are examined too.
func (d *examination) patience(ctx context.Context, stalled bool) (context.Context, context.CancelFunc) {
	if !stalled {
		return context.WithCancel(ctx)
	}
	began, grace := time.Now(), electionGrace-d.waited
	if end, ok := ctx.Deadline(); ok {
		grace = min(grace, time.Until(end)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, grace)
	return ctx, func() {
		if d.waited += time.Since(began); ctx.Err() != nil {
			d.waited = electionGrace
		}
		cancel()
	}
}
