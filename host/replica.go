package host

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/config"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/witness"
)

// maxStarts is how often a replica's start may end the process before the replica is left out.
const maxStarts = 2

// errBusyReplica says that the engine still works on what is to be started or removed; it is tried again.
var errBusyReplica = errors.New("the engine has not let go of the replica yet")

// startReplica starts this host's replica r of p in the role of its birth. The caller has recorded that it may.
func (h *RaftHost) startReplica(p catalog.Placement, r catalog.Replica) error {
	defer h.beginStart(h.journal.Get(replicaKey{Shard: p.Shard, Replica: uint64(r.ID)}).Starts > 0)()
	mu := h.shardLock(p.Shard)
	mu.Lock()
	defer mu.Unlock()
	if _, runs := h.SelfReplica(p.Shard); runs {
		return nil // a switch has started it meanwhile
	}
	return h.startReplicaLocked(p, r)
}

// startReplicaLocked needs beginStart and the shard's lock.
func (h *RaftHost) startReplicaLocked(p catalog.Placement, r catalog.Replica) error {
	key := replicaKey{Shard: p.Shard, Replica: uint64(r.ID)}
	rec := h.journal.Get(key)
	if rec.Begun && r.Birth != catalog.BirthWitness && p.Shard != catalog.ShardID {
		if err := h.finishSwitch(key); err != nil {
			return err
		}
	}
	// The engine's start removes the part of a stream under way, and would panic at that stream's next chunk.
	stream := h.inbound.lock(p.Shard)
	defer stream.mu.Unlock()
	h.inbound.endLocked(p.Shard, stream)
	if err := h.journal.Record(key, datadir.StepStarting, 0); err != nil {
		return err
	}
	if !rec.Begun {
		if err := saveFirstLog(h.raftLog.Load(), p, r); err != nil {
			return errors.Join(err, h.journal.Record(key, datadir.StepUp, 0))
		}
	}
	run := &running{
		shard:   p.Shard,
		id:      r.ID,
		witness: r.Birth == catalog.BirthWitness,
		session: h.nodeHost.GetNoOPSession(p.Shard),
	}
	run.activity.stirred.Store(int64(h.sleep.now()))
	run.hasWitness.Store(needsReports(p))
	run.restraint.withheld.Store(h.isolation.of(p.Shard).of(r.ID).Quarantined)
	if err := h.recall(run); err != nil {
		return errors.Join(err, h.journal.Record(key, datadir.StepUp, 0))
	}
	h.replicas.Store(p.Shard, run)
	err := h.callEngine(p, r, run)
	if err != nil {
		h.replicas.Delete(p.Shard)
		dropReplicaSeries(run)
		return errors.Join(err, h.journal.Record(key, datadir.StepUp, 0))
	}
	returned := datadir.StepStarted
	if rec.Begun {
		returned = datadir.StepUp
	}
	if err := h.journal.Record(key, returned, 0); err != nil {
		return err
	}
	h.log.Info("replica started", event.Is("replica-started"), zap.Uint64("shard", p.Shard), zap.Uint64("replica", uint64(r.ID)), zap.Stringer("birth", r.Birth))
	h.signalApplied()
	if r.Birth == catalog.BirthInitial && !rec.Begun {
		h.endings.leadNewborn(p, run)
	}
	return nil
}

// beginStart lets replicas start side by side, but for one whose start has ended the process before: it starts alone, so that
// no other is blamed if it does so again. The caller must call what it returns.
func (h *RaftHost) beginStart(alone bool) (end func()) {
	if alone {
		h.startMu.Lock()
		return h.startMu.Unlock
	}
	h.startMu.RLock()
	return h.startMu.RUnlock
}

// shardLock serializes the starts and stops of one shard.
func (h *RaftHost) shardLock(shard uint64) *sync.Mutex {
	return &h.shardMu[shard%uint64(len(h.shardMu))]
}

// callEngine starts the replica in the engine, with the state machine that it needs. The initial members are the same at every
// start, for ever.
func (h *RaftHost) callEngine(p catalog.Placement, r catalog.Replica, run *running) error {
	var members map[uint64]string
	join := r.Birth != catalog.BirthInitial
	if !join {
		members = make(map[uint64]string)
		for id, hostID := range p.Initial() {
			members[uint64(id)] = Target(hostID)
		}
	}
	cfg := witness.Config(h.replicaConfig(p.Shard, r.ID), birthRole(r.Birth))
	var err error
	switch {
	case run.witness:
		err = h.nodeHost.StartReplica(members, join, witness.NewStateMachine, cfg)
	case p.Shard == catalog.ShardID:
		err = h.nodeHost.StartReplica(members, join, h.catalog.Create, cfg)
	default:
		err = h.startFull(members, join, run, cfg)
	}
	if errors.Is(err, dragonboat.ErrShardAlreadyExist) {
		return errBusyReplica
	}
	if err != nil {
		return fmt.Errorf("start replica %d of shard %d: %w", r.ID, p.Shard, err)
	}
	return nil
}

func birthRole(b catalog.Birth) witness.Role {
	switch b {
	case catalog.BirthWitness:
		return witness.Witness
	case catalog.BirthNonVoting:
		return witness.NonVoting
	}
	return witness.Full
}

// replicaConfig is the same for every replica of a fleet, but for the log's size and for sleep.
func (h *RaftHost) replicaConfig(shard uint64, replica queue.ReplicaID) config.Config {
	return config.Config{
		ShardID:             shard,
		ReplicaID:           uint64(replica),
		ElectionRTT:         h.cfg.ElectionTicks,
		HeartbeatRTT:        h.cfg.HeartbeatTicks,
		CheckQuorum:         true,
		PreVote:             true,
		Quiesce:             h.sleep.allowed(shard),
		OrderedConfigChange: true,
		WaitReady:           true,
		SnapshotEntries:     h.cfg.SnapshotEntries,
		CompactionOverhead:  h.cfg.SnapshotEntries / 4,
		MaxInMemLogSize:     maxInMemLogBytes,
	}
}

// stopReplica stops this host's replica of a shard, if it runs. It does not wait for the engine to let go of it.
func (h *RaftHost) stopReplica(shard uint64) {
	mu := h.shardLock(shard)
	mu.Lock()
	defer mu.Unlock()
	h.stopReplicaLocked(shard)
}

func (h *RaftHost) stopReplicaLocked(shard uint64) {
	v, ok := h.replicas.LoadAndDelete(shard)
	if !ok {
		return
	}
	run := v.(*running)
	if err := h.nodeHost.StopReplica(shard, uint64(run.id)); err != nil && !errors.Is(err, dragonboat.ErrShardNotFound) {
		h.log.Warn("replica not stopped", zap.Uint64("shard", shard), zap.Error(err))
	}
	h.leaders.forget(shard)
	h.copies.forget(shard)
	h.outbound.forget(shard)
	dropReplicaSeries(run)
	h.log.Info("replica stopped", event.Is("replica-stopped"), zap.Uint64("shard", shard), zap.Uint64("replica", uint64(run.id)))
	if run.state.stop() && h.cfg.OnReplicaStopped != nil {
		h.cfg.OnReplicaStopped(shard)
	}
}

// stopAll stops every replica, when the host closes.
func (h *RaftHost) stopAll() {
	h.replicas.Range(func(shard, _ any) bool {
		h.stopReplica(shard.(uint64))
		return true
	})
}

// removeTimeout bounds the wait for the engine to let go of a stopped replica.
const removeTimeout = 10 * time.Second

// removeData removes what this host has of a stopped replica, from the log and from the store.
func (h *RaftHost) removeData(ctx context.Context, key replicaKey, birth catalog.Birth) error {
	ctx, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	if err := h.nodeHost.SyncRemoveData(ctx, key.Shard, key.Replica); err != nil {
		return fmt.Errorf("%w: %w", errBusyReplica, err)
	}
	if birth == catalog.BirthWitness || key.Shard == catalog.ShardID {
		return nil
	}
	return h.states.remove(key.Shard)
}

// lastEntry is called by the log after each durable save.
func (h *RaftHost) lastEntry(shard, replica, index, term uint64) {
	if v, ok := h.replicas.Load(shard); ok {
		run := v.(*running)
		run.saved(index, term)
		h.copies.reportOwn(run)
	}
	if h.cfg.OnLastEntry != nil {
		h.cfg.OnLastEntry(shard, queue.ReplicaID(replica), queue.Index(index), term)
	}
}

// recall takes up what a replica that starts again has on disk: in a shard in which nothing is written, no save will tell.
func (h *RaftHost) recall(run *running) error {
	l := h.raftLog.Load()
	if l == nil || run.witness { // not our own log, or nothing that counts as a copy
		return nil
	}
	index, term, err := l.LastEntry(run.shard, uint64(run.id))
	if err != nil {
		return fmt.Errorf("read the last entry of shard %d: %w", run.shard, err)
	}
	run.saved(index, term)
	return nil
}

func (r *running) saved(index, term uint64) {
	r.lastMu.Lock()
	r.lastIndex, r.lastTerm = index, term
	r.lastMu.Unlock()
}

// reports returns what this host tells the others of its replicas.
func (h *RaftHost) reports() []peer.ShardReport {
	var out []peer.ShardReport
	h.replicas.Range(func(shard, v any) bool {
		run := v.(*running)
		leader, term := h.ownLeader(run.shard)
		report := peer.ShardReport{Shard: run.shard, Replica: uint64(run.id), Leader: uint64(leader), Term: term}
		report.Hidden = h.hidden(run)
		if leader == run.id {
			report.FirstIndex = h.firstInDispute(run)
		}
		if reader, ok := run.state.get(); ok {
			u := queue.UsageOf(reader)
			report.Applied, report.StoredBytes = uint64(u.Applied), u.Bytes
			report.OverheadBytes, report.Groups = u.OverheadBytes, u.Groups
		}
		run.lastMu.Lock()
		report.LastIndex, report.LastTerm = run.lastIndex, run.lastTerm
		run.lastMu.Unlock()
		out = append(out, report)
		return true
	})
	return out
}
