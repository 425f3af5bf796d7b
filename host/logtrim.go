package host

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/lni/dragonboat/v4"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/wal"
)

const (
	// trimTick is how often a host compares its log with the bound.
	trimTick = 200 * time.Millisecond
	// quietTicks is how many ticks make the time over which a host finds its log quiet.
	quietTicks = 50
)

// logBound returns the bound for the present size of the disk, which may have grown since the start.
func (h *RaftHost) logBound() logBound {
	u, _ := h.diskUsage() // the size is 0 after an error
	return newLogBound(h.cfg.MaxLogBytes, u.Total)
}

// trimLog keeps the log within its bound in bytes. It needs no traffic, so it also cuts the logs of sleeping shards.
func (h *RaftHost) trimLog(ctx context.Context) {
	log, bound := h.raftLog.Load(), h.logBound()
	if log == nil { // a stock log does not tell its size
		return
	}
	var before, grown int64
	for tick := 1; ctx.Err() == nil; tick++ {
		task.Pause(ctx, trimTick)
		live, quiet := log.Sizes().LiveBytes, false
		before, grown = live, grown+max(live-before, 0)
		if tick%quietTicks == 0 {
			bound = h.logBound()
			quiet, grown = grown < bound.quietBytes(), 0
		}
		if low := h.lowSpace.Load(); live > bound.limits(0, quiet, low).atDepth[pastNobody] {
			logs, heldBytes := h.shardLogs(log)
			for _, c := range bound.limits(heldBytes, quiet, low).plan(logs) {
				h.beginCut(log, c)
			}
		}
	}
}

// shardLogs measures the logs that can be cut now, and those that fetches hold.
func (h *RaftHost) shardLogs(log *wal.Log) (logs []shardLog, heldBytes int64) {
	h.replicas.Range(func(_, v any) bool {
		switch run := v.(*running); {
		case run.witness || run.cut.trimming.Load():
		case h.catchUp.holds.Holds(run.shard):
			heldBytes += log.EntryBytes(run.shard, uint64(run.id))
		default:
			s := shardLog{shard: run.shard, index: h.cutIndexes(log, run)}
			for depth, index := range s.index {
				if depth > 0 && index == s.index[depth-1] {
					s.bytes[depth] = s.bytes[depth-1]
					continue
				}
				_, s.bytes[depth] = log.Prefix(run.shard, uint64(run.id), index, math.MaxInt64)
			}
			logs = append(logs, s)
		}
		return true
	})
	return logs, heldBytes
}

// cutIndexes returns how far a replica's log may be cut at each depth. A follower keeps entries for the others too,
// because it may lead next.
func (h *RaftHost) cutIndexes(log *wal.Log, run *running) (index [cutDepths]uint64) {
	if run.shard == catalog.ShardID { // its state is small, so no replica is waited for
		marks, _ := log.Marks(run.shard, uint64(run.id))
		if marks.Commit <= marks.SnapshotIndex {
			return index
		}
		return [...]uint64{marks.Commit - 1, marks.Commit - 1, marks.Commit - 1}
	}
	applied := run.applied.Load()
	index = [...]uint64{applied, applied, applied}
	if h.sender.CatchingUp(run.shard) {
		return [...]uint64{pastRunning: applied}
	}
	first := log.FirstEntry(run.shard, uint64(run.id))
	p, _ := h.placement(run.shard)
	for _, r := range p.Replicas {
		if r.ID == run.id || r.Birth == catalog.BirthWitness || r.State >= catalog.ReplicaLost {
			continue
		}
		report, runs := h.peers.Reported(r.HostID, run.shard)
		if runs && report.LastIndex+1 < first { // the replica needs a state anyway
			continue
		}
		index[pastNobody] = min(index[pastNobody], report.Applied)
		if alive, _ := h.Alive(r.HostID); alive && runs {
			index[pastAway] = min(index[pastAway], report.Applied)
		}
	}
	return index
}

// beginCut does not wait, so that a replica which hangs holds up no other cut.
func (h *RaftHost) beginCut(log *wal.Log, c plannedCut) {
	run, err := h.running(c.shard)
	if err != nil {
		return
	}
	to, _ := log.Prefix(run.shard, uint64(run.id), c.maxIndex, c.bytes)
	if to == 0 {
		return
	}
	run.cut.trimming.Store(true)
	h.tasks.Go(func(ctx context.Context) {
		defer run.cut.trimming.Store(false)
		ctx, cancel := context.WithTimeout(ctx, h.engineTime(h.cfg.ProposeTimeout))
		defer cancel()
		err := h.cutTo(ctx, run, to)
		if errors.Is(err, dragonboat.ErrSystemBusy) { // a cut by entries is under way
			return
		} else if err != nil {
			h.log.Debug("the log is not cut yet", zap.Uint64("shard", run.shard), zap.Error(err))
			task.Pause(ctx, time.Second)
			return
		}
		// The engine removes the entries in the replica's next step.
		for ctx.Err() == nil && log.FirstEntry(run.shard, uint64(run.id)) <= to {
			task.Pause(ctx, trimTick/4)
		}
	})
}

// cutTo has the engine remove a replica's entries up to an index. The engine cuts only with a new snapshot, and only
// below that snapshot. An idle shard has no entry for such a snapshot, so the shard gets an empty command first.
func (h *RaftHost) cutTo(ctx context.Context, run *running, to uint64) error {
	if run.shard == catalog.ShardID {
		return h.snapshotAndCut(ctx, run.shard, to)
	}
	if to < run.applied.Load() {
		if err := h.snapshotAndCut(ctx, run.shard, to); !errors.Is(err, dragonboat.ErrRejected) {
			return err
		}
	}
	stamp, err := h.Stamp(run.shard)
	if err != nil {
		return err
	}
	empty, err := queue.EncodeCommand(nil, &queue.Retention{Stamp: stamp})
	if err == nil {
		_, err = h.Propose(ctx, run.shard, empty)
	}
	if err != nil {
		return err
	}
	return h.snapshotAndCut(ctx, run.shard, to)
}

func (h *RaftHost) snapshotAndCut(ctx context.Context, shard, to uint64) error {
	if !h.gate.enter() {
		return task.ShuttingDown()
	}
	defer h.gate.leave()
	cut := dragonboat.SnapshotOption{OverrideCompactionOverhead: true, CompactionIndex: to}
	_, err := h.nodeHost.SyncRequestSnapshot(ctx, shard, cut)
	return err
}
