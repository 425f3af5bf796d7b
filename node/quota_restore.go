package node

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/queue/code"
)

// reportLag is how long a change on another host takes to arrive in a report: two intervals.
const reportLag = 600 * time.Millisecond

// admitRestore checks the bytes and groups of a filled queue before the queue is moved to its tenant. replace is the id
// of the queue that goes in exchange, or 0. Call done after the move.
func (n *Node) admitRestore(
	ctx context.Context, tenant string, staged catalog.Queue, replace uint64,
) (done func(), err error) {
	if replace != 0 {
		// A forced recovery brings back what the tenant had, and no quota may stand in its way.
		return func() {}, nil
	}
	n.awaitUsage(ctx, staged)
	v := n.raft.Catalog()
	t, _ := v.Tenant(cmp.Or(tenant, catalog.DefaultTenant))
	_, have := n.queueBytes(v, v.Queues(t.Name)...)
	if _, more := n.queueBytes(v, staged); t.MaxBytes != 0 && more > 0 && have+more > t.MaxBytes {
		return nil, code.New(code.LimitReached, "tenant %s may store %d bytes, and the restore adds %d to %d: raise the "+
			"quota with `tierq tenant put --max-bytes`, and repeat the restore", t.Name, t.MaxBytes, more, have)
	}
	return n.reserveGroups(ctx, t.Name, fmt.Sprintf("restore %d", staged.ID), n.countGroups(v, staged))
}

// awaitUsage lets this host catch up with what a queue's partitions hold.
func (n *Node) awaitUsage(ctx context.Context, q catalog.Queue) {
	var wait time.Duration
	for _, shard := range q.Shards {
		if d, err := n.desk(shard); err == nil {
			d.freshen(ctx)
		} else {
			wait = reportLag
		}
	}
	select {
	case <-time.After(wait):
	case <-ctx.Done():
	}
}
