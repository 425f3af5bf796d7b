package lifecycle

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/lni/dragonboat/v4"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/wal"
)

const (
	// sizeCheckEvery is how often the size of the Raft log is compared with its limit.
	sizeCheckEvery = 200 * time.Millisecond
	// quietTicks is the number of such checks over which the log's growth is measured, to find out whether the host is
	// quiet.
	quietTicks = 50
)

// Run keeps the Raft log within its limit in bytes, until ctx ends. It needs no traffic, so it also compacts the logs
// of sleeping shards.
func (c *Compactor) Run(ctx context.Context) {
	log, bound := c.engine.RaftLog(), c.disk.LogBound()
	if log == nil { // Dragonboat's own logs do not tell their size.
		return
	}
	var before, grown int64
	for tick := 1; ctx.Err() == nil; tick++ {
		task.Pause(ctx, sizeCheckEvery)
		sizes, quiet := log.Sizes(), false
		live := sizes.LiveBytes - sizes.CompactedBytes // The Spiller frees the entries that only the store needs.
		before, grown = live, grown+max(live-before, 0)
		if tick%quietTicks == 0 {
			bound = c.disk.LogBound()
			quiet, grown = grown < quietBytes(bound), 0
		}
		if low := c.disk.IsLow(); live > limitsOf(bound, 0, quiet, low).atDepth[keepForAll] {
			logs, heldBytes := c.shardLogs(log)
			limits := limitsOf(bound, heldBytes, quiet, low)
			if c.disk.BoundsRetained() {
				limits = limits.without(sizes.CompactedBytes, bound)
			}
			for _, cut := range limits.plan(logs) {
				c.beginCompaction(log, cut)
			}
		}
	}
}

// shardLogs returns what a compaction could remove from each log, and the total size of the pinned logs.
func (c *Compactor) shardLogs(log *wal.Log) (logs []shardLog, heldBytes int64) {
	for run := range c.engine.Replicas() {
		switch run := run; {
		case run.Witness || compactions.Of(run).byBytes.Load():
		case c.pins.Holds(run.Shard):
			heldBytes += log.EntryBytes(run.Shard, uint64(run.ID))
		default:
			s := shardLog{shard: run.Shard, index: c.compactionIndexes(log, run)}
			for depth, index := range s.index {
				if depth > 0 && index == s.index[depth-1] {
					s.bytes[depth] = s.bytes[depth-1]
					continue
				}
				_, s.bytes[depth] = log.Prefix(run.Shard, uint64(run.ID), index, math.MaxInt64)
			}
			logs = append(logs, s)
		}
	}
	return logs, heldBytes
}

// compactionIndexes returns the index up to which a replica's log may be compacted, for each compactionDepth, that is,
// for each choice of the lagging replicas to keep entries for. A follower also keeps the entries that other replicas
// need, because it may lead next.
func (c *Compactor) compactionIndexes(log *wal.Log, run *engine.Replica) (index [compactionDepths]uint64) {
	if run.Shard == catalog.ShardID { // The catalog's snapshot is small, so its log is kept for no replica.
		marks, _ := log.Marks(run.Shard, uint64(run.ID))
		if marks.Commit <= marks.SnapshotIndex {
			return index
		}
		return [...]uint64{marks.Commit - 1, marks.Commit - 1, marks.Commit - 1}
	}
	applied := run.Applied()
	index = [...]uint64{applied, applied, applied}
	if c.engine.Sender().CatchingUp(run.Shard) {
		return [...]uint64{keepForNone: applied}
	}
	first := log.FirstEntry(run.Shard, uint64(run.ID))
	p, _ := c.roster.Placement(run.Shard)
	for _, r := range p.Replicas {
		if r.ID == run.ID || r.Birth == catalog.BirthWitness || r.State >= catalog.ReplicaLost {
			continue
		}
		report, runs := c.peers.Reported(r.HostID, run.Shard)
		if runs && report.LastIndex+1 < first { // That replica needs a snapshot anyway.
			continue
		}
		index[keepForAll] = min(index[keepForAll], report.Applied)
		if alive, _ := c.roster.Alive(r.HostID); alive && runs {
			index[keepForRunning] = min(index[keepForRunning], report.Applied)
		}
	}
	return index
}

// Shrink begins to compact a replica's log from its present size down to the given limit, both in bytes, before the
// replica goes cold. If another full replica still needs some of the entries, Shrink does nothing, unless the argument
// force is true.
func (c *Compactor) Shrink(run *engine.Replica, size, limit int64, force bool) {
	log, to := c.engine.RaftLog(), run.Applied()
	if compactions.Of(run).byBytes.Load() || c.compactionIndexes(log, run)[keepForAll] < to && !force {
		return
	}
	if _, below := log.Prefix(run.Shard, uint64(run.ID), to-1, math.MaxInt64); size-below <= limit {
		to-- // Keeping the last entry saves the empty command that compactTo would otherwise have to propose.
	}
	c.beginCompaction(log, plannedCompaction{shard: run.Shard, maxIndex: to, bytes: math.MaxInt64})
}

// beginCompaction runs a planned compaction in the background, so that a replica which hangs holds up no other.
func (c *Compactor) beginCompaction(log *wal.Log, cut plannedCompaction) {
	run, err := c.engine.FullReplica(cut.shard)
	if err != nil {
		return
	}
	to, _ := log.Prefix(run.Shard, uint64(run.ID), cut.maxIndex, cut.bytes)
	if to == 0 {
		return
	}
	compactions.Of(run).byBytes.Store(true)
	c.Tasks.Go(func(ctx context.Context) {
		defer compactions.Of(run).byBytes.Store(false)
		ctx, cancel := context.WithTimeout(ctx, c.engine.RoundTimeout(c.ProposeTimeout))
		defer cancel()
		err := c.compactTo(ctx, run, to)
		if errors.Is(err, dragonboat.ErrSystemBusy) { // A compaction by entries is under way.
			return
		} else if err != nil {
			c.Log.Debug("the log is not cut yet", zap.Uint64("shard", run.Shard), zap.Error(err))
			task.Pause(ctx, time.Second)
			return
		}
		// The engine removes the entries only when its step worker next runs the replica, so wait for that.
		for ctx.Err() == nil && log.FirstEntry(run.Shard, uint64(run.ID)) <= to {
			task.Pause(ctx, sizeCheckEvery/4)
		}
	})
}

// compactTo has the engine remove a replica's entries up to an index. Dragonboat compacts only with a new snapshot, and
// only below that snapshot's index. An idle shard has no newer entry for such a snapshot, so the shard gets an empty
// command first.
//
// That command needs a quorum, and wakes the shard once.
func (c *Compactor) compactTo(ctx context.Context, run *engine.Replica, to uint64) error {
	if run.Shard == catalog.ShardID {
		return c.engine.SnapshotAndCompact(ctx, run.Shard, to)
	}
	run.Flush()
	if to < run.Applied() {
		if err := c.engine.SnapshotAndCompact(ctx, run.Shard, to); !errors.Is(err, dragonboat.ErrRejected) {
			return err
		}
	}
	stamp, err := c.engine.Stamp(run.Shard)
	if err != nil {
		return err
	}
	empty, err := queue.EncodeCommand(nil, &queue.Retention{Stamp: stamp})
	if err == nil {
		_, err = c.engine.Propose(ctx, run.Shard, empty)
	}
	if err != nil {
		return err
	}
	return c.engine.SnapshotAndCompact(ctx, run.Shard, to)
}
