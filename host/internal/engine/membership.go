package engine

import (
	"context"
	"errors"
	"fmt"

	"github.com/lni/dragonboat/v4"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/moves"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// Membership lists the replicas of a shard by role. Each map gives a replica's host.
type Membership struct {
	ChangeID  uint64 // the log index of the last change
	Full      map[queue.ReplicaID]uint64
	NonVoting map[queue.ReplicaID]uint64
	Witnesses map[queue.ReplicaID]uint64
	Removed   []queue.ReplicaID
}

// Membership reads a shard's membership, linearizably, at this host's full replica.
func (e *Engine) Membership(ctx context.Context, shard uint64) (Membership, error) {
	if _, err := e.using(shard); err != nil {
		return Membership{}, err
	}
	ctx, cancel := e.Deadline(ctx)
	defer cancel()
	defer context.AfterFunc(e.Tasks.Context(), cancel)()
	if !e.gate.enter() {
		return Membership{}, task.ShuttingDown()
	}
	defer e.gate.leave()
	m, err := e.nodeHost.SyncGetShardMembership(ctx, shard)
	if err != nil {
		return Membership{}, readFailed(shard, err)
	}
	out := Membership{
		ChangeID: m.ConfigChangeID, Full: HostsOf(m.Nodes), NonVoting: HostsOf(m.NonVotings),
		Witnesses: HostsOf(m.Witnesses),
	}
	for id := range m.Removed {
		out.Removed = append(out.Removed, queue.ReplicaID(id))
	}
	return out, nil
}

// readFailed converts dragonboat's error of a read into a *code.Error. A failed read has no effect.
func readFailed(shard uint64, err error) *code.Error {
	e := notProposed(shard, err)
	if errors.Is(err, dragonboat.ErrTimeout) || errors.Is(err, dragonboat.ErrCanceled) {
		return NoLeader(shard, err)
	}
	return e
}

// HostsOf converts a map of dragonboat's membership, from replica id to dragonboat's name of the host (see Target),
// into a map from replica to host id.
func HostsOf(targets map[uint64]string) map[queue.ReplicaID]uint64 {
	out := make(map[queue.ReplicaID]uint64, len(targets))
	for replica, target := range targets {
		id, err := ParseTarget(target)
		if err != nil {
			panic(fmt.Sprintf("BUG: replica %d is in a membership at %q", replica, target))
		}
		out[queue.ReplicaID(replica)] = id
	}
	return out
}

// ChangeMembership adds, promotes or removes a replica, and waits until the change is applied here. The change is
// refused unless changeID is that of the present membership. After an error the outcome is unknown. The caller must be
// one of the host's tasks, which end before the engine closes.
func (e *Engine) ChangeMembership(
	ctx context.Context, shard uint64, c moves.Change, r catalog.Replica, changeID uint64,
) error {
	id, target := uint64(r.ID), Target(r.HostID)
	switch c {
	case moves.AddNonVoting:
		return e.nodeHost.SyncRequestAddNonVoting(ctx, shard, id, target, changeID)
	case moves.AddWitness:
		return e.nodeHost.SyncRequestAddWitness(ctx, shard, id, target, changeID)
	case moves.Promote:
		return e.nodeHost.SyncRequestAddReplica(ctx, shard, id, target, changeID)
	case moves.Remove:
		return e.nodeHost.SyncRequestDeleteReplica(ctx, shard, id, changeID)
	}
	panic(fmt.Sprintf("BUG: change %d of a membership", c))
}
