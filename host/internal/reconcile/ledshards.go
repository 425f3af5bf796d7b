package reconcile

import (
	"context"

	"github.com/lni/dragonboat/v4"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/election"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/moves"
	"github.com/tierq/tierq/host/internal/tracker"
	"github.com/tierq/tierq/host/internal/transport"
	"github.com/tierq/tierq/queue"
)

// ledShards implements moves.Shards, the operations on Raft that a move needs. Only the reconciler's tasks call it, and
// those end before the engine closes.
type ledShards struct {
	engine   *engine.Engine
	tracker  *tracker.Tracker
	transfer *election.LeaderTransfer
	outbound *transport.SnapshotSender
}

func (l ledShards) SelfReplica(shard uint64) (queue.ReplicaID, bool) {
	return l.engine.SelfReplica(shard)
}

func (l ledShards) FirstIndex(shard uint64) (uint64, error) { return l.engine.FirstIndex(shard) }

func (l ledShards) Progress(shard uint64) (moves.Progress, error) {
	run, err := l.engine.FullReplica(shard)
	if err != nil {
		return moves.Progress{}, err
	}
	index, term := run.LastEntry()
	return moves.Progress{LastIndex: index, LastTerm: term, Applied: run.Applied()}, nil
}

func (l ledShards) Membership(ctx context.Context, shard uint64) (moves.Membership, error) {
	m, err := l.engine.Membership(ctx, shard)
	return moves.Membership(m), err
}

func (l ledShards) Change(ctx context.Context, shard uint64, c moves.Change, r catalog.Replica, changeID uint64) error {
	return l.engine.ChangeMembership(ctx, shard, c, r, changeID)
}

func (l ledShards) InSync(shard uint64, id queue.ReplicaID) bool {
	return l.tracker.IsInSync(shard, uint64(id))
}

func (l ledShards) Removed(shard uint64, id queue.ReplicaID) {
	l.tracker.DropReplica(shard, uint64(id))
}

func (l ledShards) WouldFetch(shard uint64, id queue.ReplicaID) bool {
	return l.outbound.MayInvite(datadir.ReplicaKey{Shard: shard, Replica: uint64(id)})
}

func (l ledShards) CutFirstEntry(shard uint64) error {
	run, err := l.engine.FullReplica(shard)
	if err != nil {
		return err
	}
	run.Flush()
	cut := dragonboat.SnapshotOption{OverrideCompactionOverhead: true, CompactionIndex: 1}
	return l.engine.RequestSnapshot(shard, cut, moves.AttemptTimeout)
}

func (l ledShards) Successor(shard uint64) (queue.ReplicaID, error) {
	run, err := l.engine.FullReplica(shard)
	if err != nil {
		return 0, err
	}
	return l.transfer.Successor(run), nil
}

func (l ledShards) HandOver(ctx context.Context, shard uint64, to queue.ReplicaID) error {
	run, err := l.engine.FullReplica(shard)
	if err != nil {
		return err
	}
	return l.transfer.PauseAndTransfer(ctx, run, to, election.TransferAttempts)
}
