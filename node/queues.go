package node

import (
	"cmp"
	"context"
	"strings"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/fleet"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/node/internal/sqs"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// Node implements api.Backend: it finds the shard, the partition in service, or the host that must answer.
var _ api.Backend = (*Node)(nil)

// CreateQueue implements api.Backend: it proposes the queue and waits until this fleet serves it. Beside
// QUEUE_EXISTS_MISMATCH it returns the queue that exists.
func (n *Node) CreateQueue(ctx context.Context, r api.CreateQueue) (api.QueueInfo, bool, error) {
	opts := r.Options
	opts.Partitions = r.Partitions
	opts.EnsureDefaults()
	if err := opts.Validate(); err != nil {
		return api.QueueInfo{}, false, code.New(code.InvalidArgument, "%v", err)
	}
	labels := labelSet(r.Labels)
	if err := cmp.Or(labels.Check(), fleet.Outlived(ctx, n.raft.Catalog())); err != nil {
		return api.QueueInfo{}, false, err
	}
	if r.Labels != nil {
		if _, err := sqs.PermitLabels(ctx, nil, *r.Labels); err != nil {
			return api.QueueInfo{}, false, err
		}
	}
	tenant := api.TenantOf(ctx)
	_, existed := n.member.View().Queue(tenant, r.Name)
	if !existed && n.raft.DiskReading().LacksInodes {
		return api.QueueInfo{}, false, code.New(code.StorageHighWatermark, "the disk of host %d has too few free "+
			"inodes for another replica: grow its file system, or delete unused queues", n.id)
	}
	q, err := n.inLayout(ctx, catalog.CreateQueue{
		OperationID: partition.Operation(r.OperationID), Tenant: tenant, Name: r.Name, Options: opts,
		Replicas: uint32(r.Replicas), Witnesses: uint32(r.Witnesses), Labels: labels,
	})
	if code.Is(err, code.QueueExistsMismatch) {
		return n.existingQueue(ctx, q), false, err
	}
	if err != nil {
		return api.QueueInfo{}, false, err
	}
	n.member.AwaitServed(ctx, q)
	return n.member.QueueInfo(q), !existed, nil
}

func labelSet(labels *api.Labels) catalog.LabelSet {
	if labels == nil {
		return catalog.LabelSet{}
	}
	return catalog.NewLabelSet(*labels)
}

// existingQueue describes the queue that a create has met, with a growth that began before the call.
func (n *Node) existingQueue(ctx context.Context, q catalog.Queue) api.QueueInfo {
	n.member.AwaitServed(ctx, q) // Another caller may have created the queue just now.
	if v, err := n.raft.ReadCatalog(ctx); err == nil {
		if now, ok := v.QueueByID(q.ID); ok {
			q = now
		}
	}
	return n.member.QueueInfo(q)
}

// ListQueues implements api.Backend.
func (n *Node) ListQueues(ctx context.Context, prefix string) ([]api.QueueInfo, error) {
	all, _, err := n.ListQueuePage(ctx, api.QueuePage{Prefix: prefix})
	return all, err
}

// ListQueuePage implements api.QueuePager.
func (n *Node) ListQueuePage(ctx context.Context, p api.QueuePage) (page []api.QueueInfo, more bool, _ error) {
	v := n.member.FreshView(ctx)
	if err := fleet.Outlived(ctx, n.raft.Catalog()); err != nil {
		return nil, false, err
	}
	grants := api.RightsOf(ctx).Grants
	for q := range v.QueuesFrom(api.TenantOf(ctx), max(p.Prefix, p.After)) {
		switch {
		case !strings.HasPrefix(q.Name, p.Prefix):
			return page, false, nil
		case q.Name == p.After || !grants.Show(q.Name) || p.SkipCold && n.member.QueueRests(q):
		case len(page) == p.Limit && p.Limit > 0:
			return page, true, nil
		default:
			page = append(page, n.member.QueueInfo(q))
		}
	}
	return page, false, nil
}

// DescribeQueue implements api.Backend. A queue that was deleted before the call is unknown, whichever host deleted it.
func (n *Node) DescribeQueue(ctx context.Context, name string, p api.Partition) (api.QueueInfo, error) {
	n.member.FreshView(ctx)
	q, shard, err := n.member.Locate(ctx, name, p)
	if err != nil {
		return api.QueueInfo{}, err
	}
	var info api.QueueInfo
	err = n.member.Read(ctx, shard, func(part *partition.Partition) (err error) {
		// A partition without a leader is still described, as this host last saw it.
		fresh := part.IsCold() && part.Barrier(ctx) == nil || !part.IsCold() && n.freshen(ctx, shard)
		info = n.member.QueueInfo(q)
		for i := range info.Partitions {
			info.Partitions[i].Stale = !fresh && info.Partitions[i].Shard == shard
		}
		info, err = part.Describe(info)
		return err
	})
	if _, diverted := err.(*api.ElsewhereError); !diverted && info.ID == 0 && code.Is(err, code.Divergent) {
		// A halted partition is described without its state.
		return n.member.QueueInfo(q), nil
	}
	return info, err
}

// freshen is a brief read barrier that an answer does not depend on. It reports whether a quorum has answered.
func (n *Node) freshen(ctx context.Context, shard uint64) bool {
	ctx, cancel := partition.Briefly(ctx)
	defer cancel()
	return !n.member.CutOff(shard) && n.raft.ReadIndex(ctx, shard) == nil
}

// LocateQueue implements api.Backend.
func (n *Node) LocateQueue(ctx context.Context, name string) (api.QueueInfo, error) {
	q, err := n.member.Queue(ctx, name)
	if err != nil {
		return api.QueueInfo{}, err
	}
	return n.member.QueueInfo(q), nil
}

// DeleteQueue implements api.Backend.
func (n *Node) DeleteQueue(ctx context.Context, name string) error {
	// The catalog confirms the deletion of a queue that is gone, so an old view would leave its successor in place.
	q, err := n.member.FreshQueue(ctx, name)
	if err != nil {
		return err
	}
	return n.member.DeleteQueue(ctx, q)
}

// ConfigureQueue implements api.Backend: the catalog decides, then the shards follow.
func (n *Node) ConfigureQueue(ctx context.Context, name string, o queue.QueueOptions) (api.QueueInfo, error) {
	q, err := n.member.Queue(ctx, name)
	if err != nil {
		return api.QueueInfo{}, err
	}
	if o.Ordering != q.Options.Ordering {
		return api.QueueInfo{}, code.New(code.InvalidArgument, "options.ordering: the order of a queue cannot change: create another queue and move the consumers over")
	}
	if o.Durability != q.Options.Durability {
		if err := checkDurability(o, q.Replicas); err != nil {
			return api.QueueInfo{}, err
		}
	}
	return n.setOptions(ctx, q, o)
}

// setOptions proposes options and waits until this host's replicas have them.
func (n *Node) setOptions(ctx context.Context, q catalog.Queue, o queue.QueueOptions) (api.QueueInfo, error) {
	o.Partition, o.Partitions = q.Options.Partition, q.Options.Partitions
	o.EnsureDefaults()
	if err := o.Validate(); err != nil {
		return api.QueueInfo{}, code.New(code.InvalidArgument, "options: %v", err)
	}
	res, err := n.member.Change(ctx, &catalog.ConfigureQueue{Tenant: q.Tenant, Name: q.Name, ExpectedID: q.ID, Options: o})
	if code.Is(err, code.InvalidArgument) && res.Queue.Options.Partitions > o.Partitions {
		// A growth has ended since q was read. The catalog then refuses the old number before it compares versions.
		return n.setOptions(ctx, res.Queue, o)
	}
	if err != nil {
		return api.QueueInfo{}, err
	}
	if err := n.member.AwaitOptionsEverywhere(ctx, res.Queue); err != nil {
		return api.QueueInfo{}, err
	}
	return n.member.QueueInfo(res.Queue), nil
}

// PauseQueue implements api.Backend.
func (n *Node) PauseQueue(ctx context.Context, name string, paused bool) (api.QueueInfo, error) {
	return fleet.RetryFenced(func() (api.QueueInfo, error) {
		v, err := n.raft.ReadCatalog(ctx)
		if err != nil {
			return api.QueueInfo{}, err
		}
		q, ok := fleet.QueueIn(ctx, v, name)
		if !ok {
			return api.QueueInfo{}, fleet.UnknownQueue(ctx, v, name)
		}
		o := q.Options
		o.Paused = paused
		return n.setOptions(ctx, q, o)
	})
}

// PurgeQueue implements api.Backend at the leader's host.
func (n *Node) PurgeQueue(ctx context.Context, r api.PurgeQueue) (api.PurgeReply, error) {
	q, err := n.member.Queue(ctx, r.Queue)
	if err != nil {
		return api.PurgeReply{}, err
	}
	shard, err := n.member.ShardOf(q, r.Partition)
	if err != nil {
		return api.PurgeReply{}, err
	}
	if err := n.raft.Cold().Wake(ctx, shard); err != nil {
		return api.PurgeReply{}, err
	}
	switch _, host, _, ok := n.raft.Leader(shard); {
	case n.raft.Halted(shard):
		return api.PurgeReply{}, n.member.Divergent(shard)
	case !ok:
		return api.PurgeReply{}, &code.Error{Code: code.NoLeader, Effect: code.EffectNone, RetryAfterMs: 200}
	case host != n.id:
		return api.PurgeReply{}, n.member.Elsewhere(host, &code.Error{Code: code.StaleLeader, Effect: code.EffectNone, RetryAfterMs: 50})
	}
	part, err := n.member.Partition(shard)
	if err != nil {
		return api.PurgeReply{}, err
	}
	return part.Purge(ctx, r)
}
