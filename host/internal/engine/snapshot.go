package engine

import (
	"context"
	"math"
	"time"

	"github.com/lni/dragonboat/v4"

	"github.com/tierq/tierq/host/internal/moves"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/queue"
)

// SnapshotWithoutCompaction saves a snapshot record for a shard, and keeps the whole log. A snapshot record is an item
// in the Raft log that gives the index, term and membership of a snapshot.
//
// Errors are ignored, because the record is only an optimization: it shortens the caller's later scan of the log. The
// caller must have called Engine.Enter, so that the engine stays open.
func (e *Engine) SnapshotWithoutCompaction(ctx context.Context, shard uint64) {
	ctx, cancel := context.WithTimeout(ctx, e.RoundTimeout(moves.AttemptTimeout))
	defer cancel()
	keep := dragonboat.SnapshotOption{OverrideCompactionOverhead: true, CompactionOverhead: math.MaxUint64}
	_, _ = e.nodeHost.SyncRequestSnapshot(ctx, shard, keep)
}

// SnapshotAndCompact saves a snapshot record for a shard, and has the engine remove the log's entries up to an index.
// The engine removes them later, the next time that its step worker runs the replica.
func (e *Engine) SnapshotAndCompact(ctx context.Context, shard, to uint64) error {
	if !e.gate.enter() {
		return task.ShuttingDown()
	}
	defer e.gate.leave()
	cut := dragonboat.SnapshotOption{OverrideCompactionOverhead: true, CompactionIndex: to}
	_, err := e.nodeHost.SyncRequestSnapshot(ctx, shard, cut)
	return err
}

// FoldWitness replaces the long log of a stopped witness by a snapshot record, so that its next start need not replay
// the log.
func (e *Engine) FoldWitness(shard uint64, id queue.ReplicaID) error {
	const longLog = 1000
	log := e.raftLog.Load()
	if marks, _ := log.Marks(shard, uint64(id)); marks.Last < marks.SnapshotIndex+longLog {
		return nil
	}
	return log.FoldWitness(shard, uint64(id))
}

// RequestSnapshot asks the engine for a snapshot record, and does not wait for it. The caller must have called
// Engine.Enter, or be one of the host's tasks.
func (e *Engine) RequestSnapshot(shard uint64, o dragonboat.SnapshotOption, timeout time.Duration) error {
	_, err := e.nodeHost.RequestSnapshot(shard, o, e.RoundTimeout(timeout))
	return err
}
