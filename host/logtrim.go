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

// trim keeps the log within its bound in bytes. It needs no traffic, so it also cuts the logs of sleeping shards.
func (c *logCutter) trim(ctx context.Context) {
	log, bound := c.engine.raftLog.Load(), c.disk.logBound()
	if log == nil { // a stock log does not tell its size
		return
	}
	var before, grown int64
	for tick := 1; ctx.Err() == nil; tick++ {
		task.Pause(ctx, trimTick)
		live, quiet := log.Sizes().LiveBytes, false
		before, grown = live, grown+max(live-before, 0)
		if tick%quietTicks == 0 {
			bound = c.disk.logBound()
			quiet, grown = grown < bound.quietBytes(), 0
		}
		if low := c.disk.low.Load(); live > bound.limits(0, quiet, low).atDepth[pastNobody] {
			logs, heldBytes := c.shardLogs(log)
			for _, cut := range bound.limits(heldBytes, quiet, low).plan(logs) {
				c.beginCut(log, cut)
			}
		}
	}
}

// shardLogs measures the logs that can be cut now, and those that fetches hold.
func (c *logCutter) shardLogs(log *wal.Log) (logs []shardLog, heldBytes int64) {
	c.engine.replicas.Range(func(_, v any) bool {
		switch run := v.(*running); {
		case run.witness || run.cut.trimming.Load():
		case c.logHolds.Holds(run.shard):
			heldBytes += log.EntryBytes(run.shard, uint64(run.id))
		default:
			s := shardLog{shard: run.shard, index: c.cutIndexes(log, run)}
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
func (c *logCutter) cutIndexes(log *wal.Log, run *running) (index [cutDepths]uint64) {
	if run.shard == catalog.ShardID { // its state is small, so no replica is waited for
		marks, _ := log.Marks(run.shard, uint64(run.id))
		if marks.Commit <= marks.SnapshotIndex {
			return index
		}
		return [...]uint64{marks.Commit - 1, marks.Commit - 1, marks.Commit - 1}
	}
	applied := run.applied.Load()
	index = [...]uint64{applied, applied, applied}
	if c.engine.sender.CatchingUp(run.shard) {
		return [...]uint64{pastRunning: applied}
	}
	first := log.FirstEntry(run.shard, uint64(run.id))
	p, _ := c.roster.Placement(run.shard)
	for _, r := range p.Replicas {
		if r.ID == run.id || r.Birth == catalog.BirthWitness || r.State >= catalog.ReplicaLost {
			continue
		}
		report, runs := c.peers.Reported(r.HostID, run.shard)
		if runs && report.LastIndex+1 < first { // the replica needs a state anyway
			continue
		}
		index[pastNobody] = min(index[pastNobody], report.Applied)
		if alive, _ := c.roster.Alive(r.HostID); alive && runs {
			index[pastAway] = min(index[pastAway], report.Applied)
		}
	}
	return index
}

// beginCut does not wait, so that a replica which hangs holds up no other cut.
func (c *logCutter) beginCut(log *wal.Log, cut plannedCut) {
	run, err := c.engine.running(cut.shard)
	if err != nil {
		return
	}
	to, _ := log.Prefix(run.shard, uint64(run.id), cut.maxIndex, cut.bytes)
	if to == 0 {
		return
	}
	run.cut.trimming.Store(true)
	c.tasks.Go(func(ctx context.Context) {
		defer run.cut.trimming.Store(false)
		ctx, cancel := context.WithTimeout(ctx, c.engine.engineTime(c.cfg.ProposeTimeout))
		defer cancel()
		err := c.cutTo(ctx, run, to)
		if errors.Is(err, dragonboat.ErrSystemBusy) { // a cut by entries is under way
			return
		} else if err != nil {
			c.log.Debug("the log is not cut yet", zap.Uint64("shard", run.shard), zap.Error(err))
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
func (c *logCutter) cutTo(ctx context.Context, run *running, to uint64) error {
	if run.shard == catalog.ShardID {
		return c.engine.snapshotAndCut(ctx, run.shard, to)
	}
	flushAhead(run)
	if to < run.applied.Load() {
		if err := c.engine.snapshotAndCut(ctx, run.shard, to); !errors.Is(err, dragonboat.ErrRejected) {
			return err
		}
	}
	stamp, err := c.engine.stamp(run.shard)
	if err != nil {
		return err
	}
	empty, err := queue.EncodeCommand(nil, &queue.Retention{Stamp: stamp})
	if err == nil {
		_, err = c.engine.propose(ctx, run.shard, empty)
	}
	if err != nil {
		return err
	}
	return c.engine.snapshotAndCut(ctx, run.shard, to)
}
