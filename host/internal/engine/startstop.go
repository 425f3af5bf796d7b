package engine

import (
	"context"
	"errors"

	"github.com/lni/dragonboat/v4"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/internal/datadir"
)

// ErrBusy says that dragonboat has not yet released a stopped replica that is to be started or removed. The caller
// tries again.
var ErrBusy = errors.New("the engine has not let go of the replica yet")

// changeCount records the start (1) or the stop (-1) of a shard's replica.
func (e *Engine) changeCount(shard uint64, change int64) {
	e.size.Add(change)
	e.progress.count(shard, change)
}

// Start adds a replica to the running ones, and calls the function start, which must call one of the NodeHost's Start
// methods. The replica is added first, because the engine's callbacks look it up before start returns. After an error
// the replica is removed again. The caller serializes the starts and stops of one shard.
func (e *Engine) Start(run *Replica, start func(*dragonboat.NodeHost) error) error {
	run.session = e.nodeHost.GetNoOPSession(run.Shard)
	e.replicas.Store(run.Shard, run)
	e.changeCount(run.Shard, 1)
	if err := start(e.nodeHost); err != nil {
		e.remove(run)
		dropReplicaSeries(run)
		return err
	}
	e.progress.load.add(e.progress.now(), nil, startBytes)
	run.reads = readSlotsOf(e.nodeHost, run.Shard)
	e.setRequestClock(run)
	if e.overloaded.Load() {
		e.updateElectionTimeout(run)
	}
	return nil
}

// Stop stops a replica and removes it from the running ones. It does not wait until the engine has released the
// replica, so a start right afterwards may fail with ErrBusy.
func (e *Engine) Stop(run *Replica) {
	e.remove(run)
	err := e.nodeHost.StopReplica(run.Shard, uint64(run.ID))
	if err != nil && !errors.Is(err, dragonboat.ErrShardNotFound) {
		e.Log.Warn("replica not stopped", zap.Uint64("shard", run.Shard), zap.Error(err))
	} else {
		run.reads.clear()
		dropReadyMarks(e.nodeHost, run.Shard)
	}
	e.leaders.forget(run.Shard)
	dropReplicaSeries(run)
}

func (e *Engine) remove(run *Replica) {
	e.replicas.Delete(run.Shard)
	e.backlogs.Close(&run.backlog)
	e.changeCount(run.Shard, -1)
}

// Interrupt tells the engine to stop a shard's replica. That releases a state machine which blocks until its replica is
// stopped. Unlike Stop, Interrupt may run concurrently with a Start of the same shard. The caller must still call Stop.
func (e *Engine) Interrupt(shard uint64) {
	if id, ok := e.SelfReplica(shard); ok {
		if err := e.nodeHost.StopReplica(shard, uint64(id)); err != nil {
			e.Log.Debug("replica not stopped", zap.Uint64("shard", shard), zap.Error(err))
		}
	}
}

// HasData reports whether the engine has the bootstrap record of a replica, which the replica's first start writes.
func (e *Engine) HasData(key datadir.ReplicaKey) bool {
	return e.nodeHost.HasNodeInfo(key.Shard, key.Replica)
}

// RemoveData waits until the engine has released a stopped replica, and removes the replica's log and snapshots.
func (e *Engine) RemoveData(ctx context.Context, key datadir.ReplicaKey) error {
	return e.nodeHost.SyncRemoveData(ctx, key.Shard, key.Replica)
}

// Forget drops the leader and the replicas' hosts that the engine remembers of a deleted shard.
func (e *Engine) Forget(shard uint64) {
	e.registry.RemoveShard(shard)
	e.leaders.forget(shard)
}
