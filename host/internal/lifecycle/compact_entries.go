package lifecycle

import (
	"sync/atomic"

	"github.com/lni/dragonboat/v4"

	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/logpin"
	"github.com/tierq/tierq/host/internal/storage"
	"github.com/tierq/tierq/host/peer"
)

// maxCompactionDelay limits how long the compaction of a queue's log is postponed. Once the replica has applied this
// many times Config.SnapshotEntries entries since its last snapshot, the log is compacted, unless a fetch has pinned
// it.
//
// The host requests all compactions itself, and postpones them while a follower catches up. Otherwise a follower behind
// a slow link would find the log compacted after each snapshot, and need the next snapshot.
const maxCompactionDelay = 8

// compaction is the state of one replica's log compaction.
type compaction struct {
	// The field after is the applied index beyond which a compaction is due. It is 0 until the replica's snapshot is
	// known.
	after    atomic.Uint64
	pinnedAt atomic.Uint64 // the applied index at which a pin last postponed a compaction

	byEntries atomic.Bool // a compaction by the number of entries is about to be requested
	byBytes   atomic.Bool // a compaction by size is under way
}

// compactions holds the compaction of each replica.
var compactions = engine.NewSlot[compaction]()

// Compactor truncates the replicas' Raft logs. This file limits each log's number of entries, and compact_bytes.go
// limits the size of all logs together.
//
// A witness's log is never compacted, because a witness stores only one range of indexes for each term.
type Compactor struct {
	*env.Env
	cfg    *Config
	engine *engine.Engine
	disk   *storage.Disk
	peers  *peer.Peers
	roster *fleetview.Roster
	pins   *logpin.Table // the logs that are pinned for fetches

}

// OnSnapshot records the snapshot that a replica has started from or installed, from which the next compaction counts.
func (c *Compactor) OnSnapshot(shard, index uint64) {
	if run, err := c.engine.FullReplica(shard); err == nil {
		compactions.Of(run).after.Store(index + c.cfg.SnapshotEntries)
		c.compactByEntries(run)
	}
}

// compactByEntries requests a snapshot and a compaction if the replica has applied Config.SnapshotEntries since the
// last one. It does not wait.
func (c *Compactor) compactByEntries(run *engine.Replica) {
	after, applied := compactions.Of(run).after.Load(), run.Applied()
	if after == 0 || applied <= after {
		return
	}
	if c.pins.Holds(run.Shard) {
		compactions.Of(run).pinnedAt.Store(applied)
		return
	}
	overdue := applied > max(after, compactions.Of(run).pinnedAt.Load())+(maxCompactionDelay-1)*c.cfg.SnapshotEntries
	// A compaction is postponed only while the disk has room, so that the longer log does not make the host refuse
	// publishes.
	putOff := !overdue && c.engine.Sender().CatchingUp(run.Shard) && c.disk.Spare() > c.cfg.LowSpaceBytes
	if putOff || !c.engine.Enter() {
		return
	}
	if !compactions.Of(run).byEntries.CompareAndSwap(false, true) {
		c.engine.Leave()
		return
	}
	go func() { // Engine.Close waits for this goroutine.
		defer c.engine.Leave()
		defer compactions.Of(run).byEntries.Store(false)
		if run.Flush(); c.pins.Holds(run.Shard) {
			return
		}
		// After an error, the next apply tries again.
		applied := run.Applied()
		if c.engine.RequestSnapshot(run.Shard, dragonboat.DefaultSnapshotOption, c.ProposeTimeout) == nil {
			compactions.Of(run).after.Store(applied + c.cfg.SnapshotEntries)
		}
	}()
}
