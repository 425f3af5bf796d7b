package node

import (
	"context"

	"go.uber.org/zap"

	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue"
)

// The callbacks by which the Raft host takes partitions into service and out of it. Only onLeave and
// onHandOver block.

func (n *Node) onStarted(shard uint64, replica queue.ReplicaID, r queue.Reader) {
	n.auditStarted(shard, replica, r)
	if !n.member.Withholds(n.id, shard) {
		n.openPartition(shard, replica, r)
	}
}

func (n *Node) openPartition(shard uint64, replica queue.ReplicaID, r queue.Reader) {
	part, err := partition.Open(partition.Options{
		Shard: shard, Host: n.id, Self: replica, State: r.(partition.State), Raft: n.raft, Fleet: n.member,
		Quotas: n.quotas, Targets: exports{n, shard}, LeaderFor: n.leaders.LeaderFor,
		ManyShards: n.cfg.Profile == ProfileManyShards, Metrics: n.metrics.partitions, Logger: n.log,
		Beat: n.beat, Pace: n.pace, Stops: n.stops.Stops, Siblings: n.member.Siblings(shard),
		Replicas: n.member.Replicas(shard),
	})
	if err != nil {
		n.log.Error("replica is not served", zap.Uint64("shard", shard), zap.Error(err))
		return
	}
	n.member.Put(part)
}

func (n *Node) onStopped(shard uint64) {
	n.audit.Stopped(shard)
	n.fetch.source.Stopped(shard)
	n.closePartition(shard)
	n.quotas.Recount(shard)
	n.coldNews.Add(shard)
}

func (n *Node) mayCool(shard uint64, applied queue.Index, pressed bool) (due queue.Stamp, ok bool) {
	if part := n.member.Local(shard); part != nil && !n.audit.InRound(shard) {
		return part.MayCool(applied, pressed)
	}
	return 0, false
}

func (n *Node) onCooled(shard uint64) {
	if part := n.member.Local(shard); part != nil {
		part.Cooled()
	}
}

func (n *Node) onColdReport(shards []uint64) {
	n.quotas.Recount(shards...)
	n.coldNews.Add(shards...)
	n.member.OnColdReport(shards)
}

func (n *Node) closePartition(shard uint64) {
	if part := n.member.Take(shard); part != nil {
		go func() { // the callback must not block, and closing waits for calls
			ctx, cancel := context.WithTimeout(context.Background(), drainTimeout)
			defer cancel()
			_ = part.Close(ctx)
		}()
	}
}

// onWithheld takes a replica that must serve nothing out of service, or takes it into service anew.
func (n *Node) onWithheld(shard uint64, replica queue.ReplicaID, r queue.Reader, withheld bool) {
	if withheld {
		if part := n.member.Local(shard); part != nil {
			part.Withhold()
		}
		n.closePartition(shard)
		return
	}
	n.openPartition(shard, replica, r)
	if part := n.member.Local(shard); part != nil {
		part.Reload() // the replica has applied entries while the partition opened
	}
	if leader, _, term, _ := n.raft.Leader(shard); leader != 0 {
		n.member.OnLeader(shard, leader, term)
	}
}

func (n *Node) onApplied(shard uint64, a queue.Applied) {
	if part := n.member.Local(shard); part != nil {
		part.Applied(a)
	}
}

func (n *Node) onWake(shard uint64) {
	if part := n.member.Local(shard); part != nil {
		part.Wake()
	}
}

func (n *Node) onInstalled(shard uint64) {
	n.audit.Installed(shard)
	n.fetch.source.Stopped(shard)
	if part := n.member.Local(shard); part != nil {
		part.Reload()
	}
}

func (n *Node) onLeave(ctx context.Context, shard uint64) error {
	if part := n.member.Local(shard); part != nil {
		return part.Leave(ctx)
	}
	return nil
}

func (n *Node) onHandOver(ctx context.Context, shard uint64) (done func()) {
	if part := n.member.Local(shard); part != nil {
		return part.HoldPublishes(ctx)
	}
	return func() {}
}
