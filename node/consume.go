package node

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/fleet"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/home"
)

// Receive implements api.Backend at the group's home; elsewhere it fails at once with the home's address.
func (n *Node) Receive(ctx context.Context, r api.Receive) ([]api.Delivery, queue.Epoch, error) {
	out, epoch, err := n.receive(ctx, r)
	if err != nil && r.QueueID != nil { // a stream, or a receive over all partitions
		err = asPassing(err, code.NotOwner)
	}
	return out, epoch, err
}

func (n *Node) receive(ctx context.Context, r api.Receive) ([]api.Delivery, queue.Epoch, error) {
	q, shard, err := n.member.Locate(ctx, r.Queue, r.Partition)
	if err := cmp.Or(n.pinQueue(&r, q), err); err != nil {
		return nil, 0, err
	}
	for began, end := time.Now(), time.Now().Add(r.Wait); ; {
		wasCold := n.member.Local(shard) == nil
		part, g, err := n.member.ForReceive(ctx, shard, r, end)
		if err != nil {
			return nil, 0, n.unlessDeleted(q, toClient(err))
		} else if part == nil {
			return nil, g.Epoch, nil
		}
		if r.Wait > 0 {
			r.Wait = max(time.Until(end), time.Millisecond)
		}
		var out []api.Delivery
		var epoch queue.Epoch
		if wasCold {
			out, epoch, err = n.receiveAtWoken(ctx, q, part, r, began)
		} else {
			out, epoch, err = n.receiveAt(ctx, q, part, r)
		}
		if !errors.Is(err, partition.ErrCooled) {
			return out, epoch, err
		}
	}
}

// receiveAtWoken is receiveAt for a receive whose time has partly gone into a wake.
func (n *Node) receiveAtWoken(
	ctx context.Context, q catalog.Queue, part *partition.Partition, r api.Receive, began time.Time,
) ([]api.Delivery, queue.Epoch, error) {
	if r.Wait < home.DefaultHomeLease/2 {
		r.Wait = 0 // Such a receive waits for the new home's lease, where the rest of the wait could end in a refusal.
	}
	deadline, ok := ctx.Deadline()
	if !ok {
		return n.receiveAt(ctx, q, part, r)
	}
	// Messages that reached the caller too late would be held for their whole lease.
	early, cancel := context.WithDeadline(ctx, deadline.Add(-min(deadline.Sub(began)/3, time.Second)))
	defer cancel()
	out, epoch, err := n.receiveAt(early, q, part, r)
	seen := r.MinIndex <= part.State().Meta().Applied
	if code.Is(err, code.DeadlineExceeded) && early.Err() != nil && ctx.Err() == nil && seen {
		err = nil
	}
	return out, epoch, err
}

func (n *Node) receiveAt(
	ctx context.Context, q catalog.Queue, part *partition.Partition, r api.Receive,
) ([]api.Delivery, queue.Epoch, error) {
	if r.MinIndex > part.State().Meta().Applied {
		if err := part.Barrier(ctx); err != nil {
			return nil, 0, err
		}
	}
	g, err := part.FindGroup(ctx, r.Group)
	if code.Is(err, code.UnknownGroup) && r.Group == api.DefaultGroup {
		g, err = n.createDefaultGroup(ctx, q, part)
	}
	if err != nil {
		return nil, 0, err
	}
	out, err := part.Receive(ctx, r, fleet.InStream(ctx))
	if err != nil {
		return nil, 0, n.unlessDeleted(q, toClient(err))
	}
	return out, g.Epoch, nil
}

// Settle implements api.Backend at the group's home.
func (n *Node) Settle(ctx context.Context, r api.Settle) ([]api.SettleResult, error) {
	_, shard, err := n.member.Locate(ctx, r.Queue, r.Partition)
	if err != nil || r.Kind == api.SettleLeave && n.raft.Cold().Is(shard) { // A cold home knows no consumer.
		return nil, err
	}
	part, err := n.member.Wake(ctx, shard)
	if err != nil {
		return nil, toClient(err)
	}
	out, err := part.Settle(ctx, r)
	return out, toClient(err)
}

// homes implements api.HomesFunc.
func (n *Node) homes(ctx context.Context, r api.Receive) ([]uint64, error) {
	if n.member.Closing() {
		return nil, code.New(code.ShuttingDown, "")
	}
	q, err := n.member.Queue(ctx, r.Queue)
	shards := q.Shards
	if err == nil && r.Partition != nil {
		shards = make([]uint64, 1)
		q, shards[0], err = n.member.Locate(ctx, r.Queue, r.Partition)
	}
	if err = cmp.Or(err, n.pinQueue(&r, q)); err != nil {
		return nil, err
	}
	return n.member.Homes(shards, r.Group), n.quotas.AdmitReceive(ctx, &r)
}

// toClient turns "elsewhere" into a refusal that names where a consumer should go.
func toClient(err error) error {
	var e *api.ElsewhereError
	if !errors.As(err, &e) {
		return err
	}
	if c := code.Of(e.Cause); c != nil {
		out := *c
		out.HomeHost, out.HomeAPI = out.LeaderHost, out.LeaderAPI
		if out.Code == code.NotReplica && out.Text == "" {
			out.Text = "this host does not hold the partition: go to " + cmp.Or(out.HomeAPI, "another host") +
				", or set `forward: true` in the call"
		}
		return &out
	}
	return e.Cause
}

// pinQueue ties a consumer to the queue that its first receive found, and refuses a later queue of that name.
func (n *Node) pinQueue(r *api.Receive, q catalog.Queue) error {
	if r.QueueID == nil || q.ID == 0 || r.QueueID.CompareAndSwap(0, q.ID) || r.QueueID.Load() == q.ID {
		return nil
	}
	return n.deleted(q)
}

// unlessDeleted returns the error of a receive, unless the queue was deleted meanwhile. Any other answer would make
// the consumer try again, and take messages from the next queue of that name.
func (n *Node) unlessDeleted(q catalog.Queue, err error) error {
	if p, ok := n.raft.Catalog().Placement(q.Shards[0]); ok && !p.Deleted {
		return err
	}
	return n.deleted(q)
}

// deleted is the answer to a consumer whose queue is gone. A consumer goes on if a recovered queue has taken the name.
func (n *Node) deleted(q catalog.Queue) error {
	now, _ := n.raft.Catalog().Queue(q.Tenant, q.Name)
	for _, shard := range now.Shards {
		var recovered bool
		n.member.Peek(shard, func(p *partition.Partition) { recovered = p.State().Meta().RecoveryNumber > 0 })
		if recovered {
			return code.New(code.Unavailable, "queue %q was recovered: repeat the call", q.Name)
		}
	}
	return code.New(code.UnknownQueue, "queue %q was deleted: create it with %s",
		q.Name, advice.In(q.Tenant, "tierq queue create %s", q.Name))
}
