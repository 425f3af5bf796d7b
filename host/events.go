package host

import (
	"sync"

	"github.com/lni/dragonboat/v4/raftio"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/queue"
)

// leadership is who leads a shard, as a replica of this host last heard.
type leadership struct {
	replica queue.ReplicaID
	term    uint64
}

// leaderBoard keeps what the engine told about leaders.
type leaderBoard struct {
	mu      sync.Mutex
	shards  map[uint64]leadership
	changed *task.Broadcast
}

func newLeaderBoard() *leaderBoard {
	return &leaderBoard{shards: make(map[uint64]leadership), changed: task.NewBroadcast()}
}

func (b *leaderBoard) set(shard uint64, l leadership) {
	b.mu.Lock()
	b.shards[shard] = l
	b.mu.Unlock()
	b.changed.Signal()
}

// get returns who leads a shard; replica 0: that is not known.
func (b *leaderBoard) get(shard uint64) leadership {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.shards[shard]
}

func (b *leaderBoard) forget(shard uint64) {
	b.mu.Lock()
	delete(b.shards, shard)
	b.mu.Unlock()
	b.changed.Signal()
}

// raftEvents is called by one goroutine of the engine.
type raftEvents struct{ h *RaftHost }

func (e *raftEvents) LeaderUpdated(info raftio.LeaderInfo) {
	h := e.h
	leader := queue.ReplicaID(info.LeaderID)
	if _, runs := h.engine.SelfReplica(info.ShardID); !runs {
		return // The event has outlived its replica.
	}
	h.engine.leaders.set(info.ShardID, leadership{leader, info.Term})
	h.transports.outbound.forget(info.ShardID)
	if info.LeaderID == info.ReplicaID {
		h.reconciler.revisit(info.ShardID) // there may be members to add
	}
	if v, ok := h.engine.replicas.Load(info.ShardID); ok {
		h.copies.reportOwnTo(v.(*running), leader)
		h.engine.backlogs.BeginTerm(&v.(*running).intake.backlog, info.Term)
	}
	if h.cfg.OnLeader != nil {
		h.cfg.OnLeader(info.ShardID, leader, info.Term)
	}
}

// systemEvents is called by one goroutine of the engine, which waits for it: nothing here may block.
type systemEvents struct{ h *RaftHost }

func (e *systemEvents) MembershipChanged(info raftio.NodeInfo) { e.h.reconciler.revisit(info.ShardID) }
func (e *systemEvents) NodeUnloaded(info raftio.NodeInfo)      { e.h.reconciler.revisit(info.ShardID) }

func (e *systemEvents) ConnectionEstablished(info raftio.ConnectionInfo) {
	e.h.log.Debug("connected", zap.String("address", info.Address), zap.Bool("snapshot", info.SnapshotConnection))
}

func (e *systemEvents) ConnectionFailed(info raftio.ConnectionInfo) {
	e.h.log.Debug("connection failed", zap.String("address", info.Address), zap.Bool("snapshot", info.SnapshotConnection))
}

func (e *systemEvents) SnapshotReceived(info raftio.SnapshotInfo) {
	if v, ok := e.h.engine.replicas.Load(info.ShardID); ok {
		v.(*running).noteReceived(info.Index)
	}
	e.h.log.Info("snapshot received", event.Is("snapshot-received"), zap.Uint64("shard", info.ShardID), zap.Uint64("from", info.From), zap.Uint64("index", info.Index))
}

func (e *systemEvents) SendSnapshotAborted(info raftio.SnapshotInfo) {
	e.h.log.Info("snapshot not delivered", zap.Uint64("shard", info.ShardID), zap.Uint64("to", info.ReplicaID), zap.Uint64("index", info.Index))
}

func (e *systemEvents) SnapshotRecovered(info raftio.SnapshotInfo) {
	e.h.cutter.snapshotAt(info.ShardID, info.Index)
	if run, err := e.h.engine.running(info.ShardID); err == nil && uint64(run.id) == info.ReplicaID {
		run.recovered.Store(info.Index)
		e.h.copies.reportOwn(run)
	}
}

func (e *systemEvents) NodeHostShuttingDown()                     {}
func (e *systemEvents) NodeDeleted(raftio.NodeInfo)               {}
func (e *systemEvents) NodeReady(raftio.NodeInfo)                 {}
func (e *systemEvents) SendSnapshotStarted(raftio.SnapshotInfo)   {}
func (e *systemEvents) SendSnapshotCompleted(raftio.SnapshotInfo) {}
func (e *systemEvents) SnapshotCreated(raftio.SnapshotInfo)       {}
func (e *systemEvents) SnapshotCompacted(raftio.SnapshotInfo)     {}
func (e *systemEvents) LogCompacted(raftio.EntryInfo)             {}
func (e *systemEvents) LogDBCompacted(raftio.EntryInfo)           {}
