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

// SnapshotWithoutCompaction asks the engine for a snapshot record that keeps the whole log. A failure only costs a longer scan.
func (e *Engine) SnapshotWithoutCompaction(ctx context.Context, shard uint64) {
	ctx, cancel := context.WithTimeout(ctx, e.RoundTimeout(moves.AttemptTimeout))
	defer cancel()
	keep := dragonboat.SnapshotOption{OverrideCompactionOverhead: true, CompactionOverhead: math.MaxUint64}
	_, _ = e.nodeHost.SyncRequestSnapshot(ctx, shard, keep)
}

func (e *Engine) SnapshotAndCompact(ctx context.Context, shard, to uint64) error {
	if !e.gate.enter() {
		return task.ShuttingDown()
	}
	defer e.gate.leave()
	cut := dragonboat.SnapshotOption{OverrideCompactionOverhead: true, CompactionIndex: to}
	_, err := e.nodeHost.SyncRequestSnapshot(ctx, shard, cut)
	return err
}

// FoldWitness spares a stopped witness the replay of a long log at its next start.
func (e *Engine) FoldWitness(shard uint64, id queue.ReplicaID) error {
	const longLog = 1000
	log := e.raftLog.Load()
	if marks, _ := log.Marks(shard, uint64(id)); marks.Last < marks.SnapshotIndex+longLog {
		return nil
	}
	return log.FoldWitness(shard, uint64(id))
}

// RequestSnapshot asks the engine for a snapshot record, and does not wait for it. The caller must be inside Enter and
// Leave, or be one of the host's tasks.
func (e *Engine) RequestSnapshot(shard uint64, o dragonboat.SnapshotOption, timeout time.Duration) error {
	_, err := e.nodeHost.RequestSnapshot(shard, o, e.RoundTimeout(timeout))
	return err
}
