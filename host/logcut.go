package host

import (
	"sync/atomic"

	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/logpin"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"

	"github.com/lni/dragonboat/v4"
)

// latestCut is the multiple of Config.SnapshotEntries at which a queue's log is cut unless a fetch holds the log.
//
// The host asks for all cuts, and puts them off while a follower catches up. Otherwise a follower behind a
// slow link would find the log cut after each whole state, and need the next one.
const latestCut = 8

// logCut says when a replica's log is cut.
type logCut struct {
	after  atomic.Uint64 // the applied index beyond which a cut is due; 0 until the replica's snapshot is known
	heldAt atomic.Uint64 // the applied index at which a fetch last put a cut off

	asking   atomic.Bool // a cut by entries is about to be asked for
	trimming atomic.Bool // a cut by bytes is under way (logtrim.go)
}

// logCutter keeps the replicas' logs short: by entries here, and by bytes in logtrim.go.
type logCutter struct {
	service
	engine   *engine
	disk     *disk
	peers    *peer.Peers
	roster   *fleetview.Roster
	logHolds *logpin.Table // the logs that are kept for fetches

}

// snapshotAt notes the snapshot that a replica has started from or installed.
func (c *logCutter) snapshotAt(shard, index uint64) {
	if run, err := c.engine.running(shard); err == nil {
		run.cut.after.Store(index + c.cfg.SnapshotEntries)
		c.cutLog(run)
	}
}

// cutLog asks the engine for a snapshot if one is due. It does not wait.
func (c *logCutter) cutLog(run *running) {
	after, applied := run.cut.after.Load(), run.applied.Load()
	if after == 0 || applied <= after {
		return
	}
	if c.logHolds.Holds(run.shard) {
		run.cut.heldAt.Store(applied)
		return
	}
	overdue := applied > max(after, run.cut.heldAt.Load())+(latestCut-1)*c.cfg.SnapshotEntries
	// The longer log must not be what brings the disk to its line.
	putOff := !overdue && c.engine.sender.CatchingUp(run.shard) && c.disk.Spare() > c.cfg.LowSpaceBytes
	if putOff || !c.engine.gate.enter() {
		return
	}
	if !run.cut.asking.CompareAndSwap(false, true) {
		c.engine.gate.leave()
		return
	}
	go func() { // The host's close waits at the gate.
		defer c.engine.gate.leave()
		defer run.cut.asking.Store(false)
		if flushAhead(run); c.logHolds.Holds(run.shard) {
			return
		}
		// After an error the next apply asks again.
		applied, timeout := run.applied.Load(), c.engine.engineTime(c.cfg.ProposeTimeout)
		_, err := c.engine.nodeHost.RequestSnapshot(run.shard, dragonboat.DefaultSnapshotOption, timeout)
		if err == nil {
			run.cut.after.Store(applied + c.cfg.SnapshotEntries)
		}
	}()
}

// flushAhead makes a replica's state durable before a snapshot. The engine's own sync stops the shard's apply, and then
// has only a short flush to wait for.
func flushAhead(run *running) {
	if reader, ok := run.state.get(); ok {
		reader.(*queue.QueueStateMachine).Shard().Sync()
	}
}
