package node

import (
	"context"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/fleet"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// Publish implements api.Backend at the leader's host.
func (n *Node) Publish(ctx context.Context, r api.Publish) (api.PublishReply, error) {
	q, shard, err := n.member.Locate(ctx, r.Queue, r.Partition)
	if err != nil {
		return api.PublishReply{}, err
	}
	if err := checkKeys(q, r); err != nil {
		return api.PublishReply{}, err
	}
	part, err := n.member.Wake(ctx, shard)
	if err != nil {
		return api.PublishReply{}, n.member.OrNoQuorum(shard, err)
	}
	reply, err := part.Publish(ctx, r)
	if err == nil {
		reply.Partitions = uint32(len(q.Shards))
	}
	return reply, n.member.OrNoQuorum(shard, err)
}

// beginPublish is the api.BeginFunc of the API listener.
func (n *Node) beginPublish(ctx context.Context, r *api.Publish, deadline time.Time,
	done func(api.PublishReply, error)) bool {
	q, known := fleet.QueueIn(ctx, n.member.View(), r.Queue)
	if !known {
		return false
	}
	shard, err := n.member.ShardOf(q, r.Partition)
	if err != nil || checkKeys(q, *r) != nil || !n.raft.Cold().Touch(shard) {
		return false
	}
	part, err := n.member.Partition(shard)
	if err != nil {
		return false
	}
	partitions := uint32(len(q.Shards))
	return part.Begin(ctx, r, deadline, func(reply api.PublishReply, err error) {
		reply.Partitions = partitions
		done(explainFull(reply, n.member.OrNoQuorum(shard, err), func() (text, commands string) {
			text, commands, _ = part.Fill()
			return text, commands
		}))
	})
}

// checkKeys refuses a message that its publisher has put into another partition than its key's, where keys have an order:
// a client that does not know how many partitions the queue has now.
func checkKeys(q catalog.Queue, r api.Publish) error {
	if len(q.Shards) == 1 || q.Options.Ordering != queue.OrderKey || r.Publish.Producer.Kind > queue.ProducerClient {
		return nil
	}
	for i := range r.Publish.Messages {
		key := r.Publish.Messages[i].Key
		if want := tierqv1.PartitionOfKey(key, uint32(len(q.Shards))); len(key) > 0 && want != *r.Partition {
			return code.New(code.WrongPartition, "messages[%d].key: its partition is %d of %d, not %d", i, want, len(q.Shards), *r.Partition)
		}
	}
	return nil
}

// fresh finds a partition, after a barrier: what is read then has everything that was acknowledged before.
func (n *Node) fresh(ctx context.Context, name string, p api.Partition) (*partition.Partition, error) {
	_, part, err := n.member.PartitionOf(ctx, name, p)
	if err != nil {
		return nil, err
	}
	return part, part.Barrier(ctx)
}

// Browse implements api.Backend on any replica.
func (n *Node) Browse(ctx context.Context, r api.Browse) (list []queue.StoredMessage, next queue.Address, err error) {
	err = n.member.ReadFresh(ctx, r.Queue, r.Partition, func(part *partition.Partition) (err error) {
		list, next, err = part.Browse(ctx, r)
		return err
	})
	return list, next, err
}

// LookupPublish implements api.Backend on any replica.
func (n *Node) LookupPublish(ctx context.Context, r api.LookupPublish) (queue.PublishLookup, bool, error) {
	part, err := n.fresh(ctx, r.Queue, r.Partition)
	if err != nil {
		return queue.PublishLookup{}, false, err
	}
	return part.LookupPublish(r)
}

// ListDelayed implements api.Backend on any replica.
func (n *Node) ListDelayed(ctx context.Context, r api.ListDelayed) (page api.DelayedPage, err error) {
	err = n.member.ReadFresh(ctx, r.Queue, r.Partition, func(part *partition.Partition) (err error) {
		page, err = part.ListDelayed(r)
		return err
	})
	return page, err
}

// ChangeDelayed implements api.Backend on any replica.
func (n *Node) ChangeDelayed(ctx context.Context, r api.ChangeDelayed) (queue.Stamp, error) {
	part, err := n.fresh(ctx, r.Queue, r.Partition)
	if err != nil {
		return 0, err
	}
	return part.ChangeDelayed(ctx, r)
}

// BenchPropose implements api.Backend at the leader's host.
func (n *Node) BenchPropose(ctx context.Context, r api.BenchPropose) (api.BenchResult, error) {
	_, part, err := n.member.PartitionOf(ctx, r.Queue, nil)
	if err != nil {
		return api.BenchResult{}, err
	}
	return part.BenchPropose(ctx, r)
}
