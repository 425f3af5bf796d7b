package main

import (
	"context"
	"slices"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// electionGrace is how long the doctor waits in all for queues that stand still. An election ends sooner.
const electionGrace = 5 * time.Second

// standsStill reports whether reads of a partition's groups would wait.
func standsStill(p *tierqv1.Partition) bool {
	state := quorumName(p.QuorumState)
	return p.LeaderHost == 0 || state == "electing" || state == "quarantined"
}

// patienceFor bounds the reads of a queue that stands still, so that the other queues are examined too.
func (d *doctor) patienceFor(ctx context.Context, q *tierqv1.Queue) (context.Context, context.CancelFunc) {
	if !slices.ContainsFunc(q.Partitions, standsStill) {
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
