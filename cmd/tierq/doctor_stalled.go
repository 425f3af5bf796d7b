package main

import (
	"context"
	"slices"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// electionGrace is how long the doctor waits in all for shards that stand still. An election ends sooner.
const electionGrace = 5 * time.Second

// standsStill reports whether reads of a partition's groups would wait.
func (d *doctor) standsStill(p *tierqv1.Partition) bool {
	state := quorumName(p.QuorumState)
	return p.LeaderHost == 0 || isSilent(d.hosts, p.LeaderHost) || state == "electing" || state == "quarantined"
}

func isSilent(hosts []*tierqv1.Host, id uint64) bool {
	return slices.ContainsFunc(hosts, func(h *tierqv1.Host) bool { return h.Id == id && !h.Alive })
}

// patience bounds the reads of a shard that stands still, so that the other shards are examined too.
func (d *doctor) patience(ctx context.Context, stalled bool) (context.Context, context.CancelFunc) {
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
