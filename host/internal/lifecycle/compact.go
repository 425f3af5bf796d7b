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

// maxCompactionDelay is the multiple of Config.SnapshotEntries at which a queue's log is cut unless a fetch holds the log.
//
// The host asks for all cuts, and puts them off while a follower catches up. Otherwise a follower behind a
// slow link would find the log cut after each whole state, and need the next one.
const maxCompactionDelay = 8

// compaction says when a replica's log is cut.
type compaction struct {
	after    atomic.Uint64 // the applied index beyond which a cut is due; 0 until the replica's snapshot is known
	pinnedAt atomic.Uint64 // the applied index at which a fetch last put a cut off

	byEntries atomic.Bool // a cut by entries is about to be asked for
	byBytes   atomic.Bool // a cut by bytes is under way (logtrim.go)
}

// compactions holds the compaction of each replica.
var compactions = engine.NewSlot[compaction]()

// Compactor keeps the replicas' logs short: by entries here, and by bytes in logtrim.go.
type Compactor struct {
	*env.Env
	cfg    *Config
	engine *engine.Engine
	disk   *storage.Disk
	peers  *peer.Peers
	roster *fleetview.Roster
	pins   *logpin.Table // the logs that are kept for fetches

}

// OnSnapshot notes the snapshot that a replica has started from or installed.
func (c *Compactor) OnSnapshot(shard, index uint64) {
	if run, err := c.engine.FullReplica(shard); err == nil {
		compactions.Of(run).after.Store(index + c.cfg.SnapshotEntries)
		c.compactByEntries(run)
	}
}

// compactByEntries asks the engine for a snapshot if one is due. It does not wait.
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
	// The longer log must not be what brings the disk to its line.
	putOff := !overdue && c.engine.Sender().CatchingUp(run.Shard) && c.disk.Spare() > c.cfg.LowSpaceBytes
	if putOff || !c.engine.Enter() {
		return
	}
	if !compactions.Of(run).byEntries.CompareAndSwap(false, true) {
		c.engine.Leave()
		return
	}
	go func() { // The host's close waits at the gate.
		defer c.engine.Leave()
		defer compactions.Of(run).byEntries.Store(false)
		if run.Flush(); c.pins.Holds(run.Shard) {
			return
		}
		// After an error the next apply asks again.
		applied := run.Applied()
		if c.engine.RequestSnapshot(run.Shard, dragonboat.DefaultSnapshotOption, c.ProposeTimeout) == nil {
			compactions.Of(run).after.Store(applied + c.cfg.SnapshotEntries)
		}
	}()
}
