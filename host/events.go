package host

import (
	"github.com/lni/dragonboat/v4/raftio"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/queue"
)

// raftEvents is called by one goroutine of the engine.
type raftEvents struct{ h *RaftHost }

func (e *raftEvents) LeaderUpdated(info raftio.LeaderInfo) {
	h := e.h
	leader := queue.ReplicaID(info.LeaderID)
	if _, runs := h.engine.SelfReplica(info.ShardID); !runs {
		return // The event has outlived its replica.
	}
	h.engine.SetLeader(info.ShardID, leader, info.Term)
	h.transport.Sender.Forget(info.ShardID)
	if info.LeaderID == info.ReplicaID {
		h.reconciler.Revisit(info.ShardID) // there may be members to add
	}
	if run, ok := h.engine.Replica(info.ShardID); ok {
		h.tracker.ReportOwnTo(run, leader)
		h.engine.BeginTerm(run, info.Term)
	}
	if h.cfg.OnLeader != nil {
		h.cfg.OnLeader(info.ShardID, leader, info.Term)
	}
}

// systemEvents is called by one goroutine of the engine, which waits for it: nothing here may block.
type systemEvents struct{ h *RaftHost }

func (e *systemEvents) MembershipChanged(info raftio.NodeInfo) { e.h.reconciler.Revisit(info.ShardID) }

func (e *systemEvents) NodeUnloaded(info raftio.NodeInfo) { e.h.reconciler.Revisit(info.ShardID) }

func (e *systemEvents) ConnectionEstablished(info raftio.ConnectionInfo) {
	e.h.log.Debug("connected", zap.String("address", info.Address), zap.Bool("snapshot", info.SnapshotConnection))
}

func (e *systemEvents) ConnectionFailed(info raftio.ConnectionInfo) {
	e.h.log.Debug("connection failed", zap.String("address", info.Address), zap.Bool("snapshot", info.SnapshotConnection))
}

func (e *systemEvents) SnapshotReceived(info raftio.SnapshotInfo) {
	if run, ok := e.h.engine.Replica(info.ShardID); ok {
		run.NoteReceived(info.Index)
		if info.ShardID == catalog.ShardID && !run.Witness && e.h.cfg.OnCatalogCopied != nil {
			e.h.cfg.OnCatalogCopied()
		}
	}
	e.h.log.Info("snapshot received", event.Is("snapshot-received"), zap.Uint64("shard", info.ShardID), zap.Uint64("from", info.From), zap.Uint64("index", info.Index))
}

func (e *systemEvents) SendSnapshotAborted(info raftio.SnapshotInfo) {
	e.h.log.Info("snapshot not delivered", zap.Uint64("shard", info.ShardID), zap.Uint64("to", info.ReplicaID), zap.Uint64("index", info.Index))
}

func (e *systemEvents) SnapshotRecovered(info raftio.SnapshotInfo) {
	e.h.compactor.OnSnapshot(info.ShardID, info.Index)
	if run, err := e.h.engine.FullReplica(info.ShardID); err == nil && uint64(run.ID) == info.ReplicaID {
		run.SetRecovered(info.Index)
		e.h.tracker.ReportOwn(run)
	}
}

func (e *systemEvents) NodeHostShuttingDown() {}

func (e *systemEvents) NodeDeleted(raftio.NodeInfo) {}

func (e *systemEvents) NodeReady(raftio.NodeInfo) {}

func (e *systemEvents) SendSnapshotStarted(raftio.SnapshotInfo) {}

func (e *systemEvents) SendSnapshotCompleted(raftio.SnapshotInfo) {}

func (e *systemEvents) SnapshotCreated(raftio.SnapshotInfo) {}

func (e *systemEvents) SnapshotCompacted(raftio.SnapshotInfo) {}

func (e *systemEvents) LogCompacted(raftio.EntryInfo) {}

func (e *systemEvents) LogDBCompacted(raftio.EntryInfo) {}
