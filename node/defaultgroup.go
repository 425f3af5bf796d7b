package node

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/fleet"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// defaultGroupRetry is how long receives leave a queue alone after a partition did not take the default group.
const defaultGroupRetry = 5 * time.Second

// sweepRecords is after how many new records of withDefaultGroups those of deleted queues go.
const sweepRecords = 64

// withDefaultGroups is a backend whose receives create the default group in every partition, as `group create` does for
// other groups. Otherwise lists and metrics would leave out the partitions that no receive has come to.
type withDefaultGroups struct {
	api.Backend
	node *Node
	// ensure creates the group in one partition, on whichever host, unless it is there.
	ensure  func(ctx context.Context, queue string, partition uint32) error
	failed  func(ctx context.Context, queue string, err error)
	queues  sync.Map      // queue id to *defaultGroup
	records atomic.Uint64 // that were made
}

// defaultGroup is what this host knows of one queue's default group.
type defaultGroup struct {
	mu       sync.Mutex
	seen     map[uint64]queue.GroupID // by shard: the group's id here when all partitions had the group
	failedAt time.Time
}

func (b *withDefaultGroups) Receive(ctx context.Context, r api.Receive) ([]api.Delivery, queue.Epoch, error) {
	if r.Group == api.DefaultGroup {
		if q, err := b.node.member.Queue(ctx, r.Queue); err == nil && len(q.Shards) > 1 {
			b.complete(ctx, q, r.Partition)
			if err := b.refuseGroupless(ctx, q, r.Partition); err != nil {
				return nil, 0, err
			}
		}
	}
	return b.Backend.Receive(ctx, r)
}

// complete creates the group where it may be missing. It holds up one receive briefly and fails none: a receive creates
// the group in its own partition anyway.
func (b *withDefaultGroups) complete(ctx context.Context, q catalog.Queue, p api.Partition) {
	asked := q.Shards
	if p != nil {
		if int(*p) >= len(asked) {
			return
		}
		asked = asked[*p : *p+1]
	}
	g := b.groupOf(q.ID)
	if !g.mu.TryLock() {
		return
	}
	defer g.mu.Unlock()
	if b.unchanged(g, asked) || time.Since(g.failedAt) < defaultGroupRetry {
		return
	}
	done, err := b.node.quotas.AdmitGroup(ctx, q, nil, api.DefaultGroup)
	if err != nil {
		g.failedAt = time.Now()
		return
	}
	defer done()
	ctx, cancel := partition.Briefly(fleet.Reserved(ctx))
	defer cancel()
	var calls sync.WaitGroup
	var failed atomic.Bool
	for p, shard := range q.Shards {
		if id, _ := b.local(shard); id == 0 {
			calls.Go(func() {
				if err := b.ensure(ctx, q.Name, uint32(p)); err != nil && failed.CompareAndSwap(false, true) {
					b.failed(ctx, q.Name, err)
				}
			})
		}
	}
	if calls.Wait(); failed.Load() {
		g.failedAt = time.Now()
		return
	}
	for _, shard := range q.Shards {
		g.seen[shard], _ = b.local(shard)
	}
}

// refuseGroupless returns the quota's refusal to a receive over all partitions if none of them here has the group. The
// receive would take the refusals of its parts for an empty queue.
func (b *withDefaultGroups) refuseGroupless(ctx context.Context, q catalog.Queue, p api.Partition) error {
	serves := func(shard uint64) bool {
		return b.node.member.Holds(shard) && !b.node.member.Withholds(b.node.id, shard)
	}
	has := func(shard uint64) bool { return b.node.quotas.HoldsGroup(shard, api.DefaultGroup) }
	if p != nil || !slices.ContainsFunc(q.Shards, serves) || slices.ContainsFunc(q.Shards, has) {
		return nil
	}
	done, err := b.node.quotas.AdmitGroup(ctx, q, nil, api.DefaultGroup)
	if err == nil {
		done()
	}
	return err
}

// createDefaultGroup creates the default group in one partition, if the quota has room for the group in all.
func (n *Node) createDefaultGroup(
	ctx context.Context, q catalog.Queue, part *partition.Partition,
) (queue.GroupInfo, error) {
	done, err := n.quotas.AdmitGroup(ctx, q, nil, api.DefaultGroup)
	if err != nil {
		return queue.GroupInfo{}, err
	}
	defer done()
	home := part.Self()
	if len(q.Shards) > 1 {
		home = 0 // Spread the homes, or one host would serve all partitions.
	}
	g, err := part.CreateGroup(ctx, withSQSPolicy(q, api.CreateGroup{Queue: q.Name, Name: api.DefaultGroup}), home)
	if code.Is(err, code.GroupExistsMismatch, code.MutationFenced) {
		return part.FindGroup(ctx, api.DefaultGroup)
	}
	return g.GroupInfo, err
}

// warnOfDefaultGroup implements api.WarnFunc. The receive that creates the group may be redirected, or lose its answer,
// so the warning goes by the state of this host's replicas: named groups exist, and the default one has finished
// nothing.
func (n *Node) warnOfDefaultGroup(ctx context.Context, name string) string {
	q, _ := fleet.QueueIn(ctx, n.member.View(), name)
	var unused *partition.Partition
	for _, shard := range q.Shards {
		part := n.member.Local(shard)
		if part == nil {
			continue
		}
		if g, ok := part.State().GroupByName(api.DefaultGroup); g.Counters.Acked+g.Counters.DeadTotal > 0 {
			return ""
		} else if ok {
			unused = part
		}
	}
	if unused == nil {
		return ""
	}
	for _, g := range unused.State().Groups() {
		if g.Name != api.DefaultGroup {
			undo := advice.In(q.Tenant, "tierq group delete %s %s", q.Name, api.DefaultGroup)
			return fmt.Sprintf("a receive without a group creates group %s, here beside group %s, and queue %s then "+
				"keeps every message until %[1]s has acked it too: if you forgot to name the group, run %[4]s",
				api.DefaultGroup, g.Name, q.Name, undo)
		}
	}
	return ""
}

// unchanged reports whether the group was complete, and has not been deleted from these shards since.
func (b *withDefaultGroups) unchanged(g *defaultGroup, shards []uint64) bool {
	for _, shard := range shards {
		if id, here := b.local(shard); here && (id == 0 || id != g.seen[shard]) {
			return false
		}
	}
	return true
}

// local returns the id of the default group in this host's replica of a shard, 0 if there is no group or no replica.
func (b *withDefaultGroups) local(shard uint64) (id queue.GroupID, here bool) {
	here = b.node.member.Peek(shard, func(part *partition.Partition) {
		g, _ := part.State().GroupByName(api.DefaultGroup)
		id = g.ID
	})
	return id, here
}

// groupOf returns the record of a queue. Now and then it forgets those of deleted queues.
func (b *withDefaultGroups) groupOf(id uint64) *defaultGroup {
	g, ok := b.queues.Load(id)
	if !ok {
		if b.records.Add(1)%sweepRecords == 0 {
			v := b.node.member.View()
			for known := range b.queues.Range {
				if _, exists := v.QueueByID(known.(uint64)); !exists {
					b.queues.Delete(known)
				}
			}
		}
		g, _ = b.queues.LoadOrStore(id, &defaultGroup{seen: map[uint64]queue.GroupID{}})
	}
	return g.(*defaultGroup)
}
