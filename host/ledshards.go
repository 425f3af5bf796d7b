package host

import (
	"context"
	"fmt"

	"github.com/lni/dragonboat/v4"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/moves"
	"github.com/tierq/tierq/queue"
)

// ledShards implements moves.Shards. Only the reconciler's tasks call it, which end before the engine closes.
type ledShards struct {
	*engine
	copies   *copies
	handover *handover
	outbound *stateSender
}

func (l ledShards) Progress(shard uint64) (moves.Progress, error) {
	run, err := l.running(shard)
	if err != nil {
		return moves.Progress{}, err
	}
	index, term := run.last()
	return moves.Progress{LastIndex: index, LastTerm: term, Applied: run.applied.Load()}, nil
}

func (l ledShards) Membership(ctx context.Context, shard uint64) (moves.Membership, error) {
	m, err := l.membership(ctx, shard)
	return moves.Membership(m), err
}

func (l ledShards) Change(ctx context.Context, shard uint64, c moves.Change, r catalog.Replica, changeID uint64) error {
	id, target := uint64(r.ID), Target(r.HostID)
	switch c {
	case moves.AddNonVoting:
		return l.nodeHost.SyncRequestAddNonVoting(ctx, shard, id, target, changeID)
	case moves.AddWitness:
		return l.nodeHost.SyncRequestAddWitness(ctx, shard, id, target, changeID)
	case moves.Promote:
		return l.nodeHost.SyncRequestAddReplica(ctx, shard, id, target, changeID)
	case moves.Remove:
		return l.nodeHost.SyncRequestDeleteReplica(ctx, shard, id, changeID)
	}
	panic(fmt.Sprintf("BUG: change %d of a membership", c))
}

func (l ledShards) InSync(shard uint64, id queue.ReplicaID) bool {
	return l.copies.keepsUp(shard, uint64(id))
}

func (l ledShards) Removed(shard uint64, id queue.ReplicaID) { l.copies.drop(shard, uint64(id)) }

func (l ledShards) WouldFetch(shard uint64, id queue.ReplicaID) bool {
	return l.outbound.mayInvite(replicaKey{Shard: shard, Replica: uint64(id)})
}

func (l ledShards) CutFirstEntry(shard uint64) error {
	run, err := l.running(shard)
	if err != nil {
		return err
	}
	flushAhead(run)
	cut := dragonboat.SnapshotOption{OverrideCompactionOverhead: true, CompactionIndex: 1}
	_, err = l.nodeHost.RequestSnapshot(shard, cut, l.engineTime(moves.AttemptTimeout))
	return err
}

func (l ledShards) Successor(shard uint64) (queue.ReplicaID, error) {
	run, err := l.running(shard)
	if err != nil {
		return 0, err
	}
	return l.handover.successor(run), nil
}

func (l ledShards) HandOver(ctx context.Context, shard uint64, to queue.ReplicaID) error {
	run, err := l.running(shard)
	if err != nil {
		return err
	}
	return l.handover.quietly(ctx, run, to, handOvers)
}
