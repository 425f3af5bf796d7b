package host

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/config"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/quarantine"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/internal/waitlock"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/witness"
)

// maxStarts is how often a replica's start may end the process before the replica is left out.
const maxStarts = 2

// errBusyReplica says that the engine still works on what is to be started or removed; it is tried again.
var errBusyReplica = errors.New("the engine has not let go of the replica yet")

// runner starts and stops this host's replicas, and follows their state machines.
type runner struct {
	service
	engine    *engine
	disk      *disk
	journal   *datadir.Journal
	states    *states // nil on a witness host
	roster    *fleetview.Roster
	standings *quarantine.Table
	copies    *copies
	sleep     *sleep
	endings   *endings
	inbound   *stateReceiver
	outbound  *stateSender
	troubles  *troubles
	isolation *isolation
	cutter    *logCutter
	notes     *notes
	revisit   func(shard uint64) // the reconciler's

	// Lock order: startMu, then one of shardMu.
	startMu waitlock.RWMutex   // held for writing by a start that must be alone
	shardMu [64]waitlock.Mutex // serialize starts and stops of a shard
}

// start starts this host's replica of p in the role of its birth. The caller has recorded that it may.
func (r *runner) start(p catalog.Placement, own catalog.Replica) error {
	defer r.beginStart(r.journal.Get(replicaKey{Shard: p.Shard, Replica: uint64(own.ID)}).Starts > 0)()
	mu := r.shardLock(p.Shard)
	mu.Lock()
	defer mu.Unlock()
	if _, runs := r.engine.SelfReplica(p.Shard); runs {
		return nil // a switch has started it meanwhile
	}
	return r.startLocked(p, own)
}

// startLocked needs beginStart and the shard's lock.
func (r *runner) startLocked(p catalog.Placement, own catalog.Replica) error {
	key := replicaKey{Shard: p.Shard, Replica: uint64(own.ID)}
	rec := r.journal.Get(key)
	if rec.Removing { // The removal has overtaken a wake.
		return errLost
	}
	if rec.Begun && own.Birth != catalog.BirthWitness && p.Shard != catalog.ShardID {
		if err := r.finishSwitch(key); err != nil {
			return err
		}
	}
	// The engine's start removes the part of a stream under way, and would panic at that stream's next chunk.
	stream := r.inbound.lock(p.Shard)
	defer stream.mu.Unlock()
	r.inbound.endLocked(p.Shard, stream)
	if err := r.journal.Record(key, datadir.StepStarting, 0); err != nil {
		return err
	}
	if !rec.Begun {
		if err := saveFirstLog(r.engine.raftLog.Load(), p, own); err != nil {
			return errors.Join(err, r.journal.Record(key, datadir.StepUp, 0))
		}
	}
	run := &running{
		shard:   p.Shard,
		id:      own.ID,
		witness: own.Birth == catalog.BirthWitness,
		session: r.engine.nodeHost.GetNoOPSession(p.Shard),
	}
	run.activity.stirred.Store(int64(r.sleep.now()))
	run.idle.applied.Store(int64(r.sleep.now()))
	run.hasWitness.Store(needsReports(p))
	run.restraint.withheld.Store(r.standings.Of(p.Shard).Of(own.ID).Quarantined)
	if err := r.recall(run); err != nil {
		return errors.Join(err, r.journal.Record(key, datadir.StepUp, 0))
	}
	r.engine.replicas.Store(p.Shard, run)
	r.engine.counted(run.shard, 1)
	err := r.callEngine(p, own, run)
	if err != nil {
		r.engine.replicas.Delete(p.Shard)
		r.engine.backlogs.Close(&run.intake.backlog)
		r.engine.counted(run.shard, -1)
		dropReplicaSeries(run)
		return errors.Join(err, r.journal.Record(key, datadir.StepUp, 0))
	}
	run.reads = readSlotsOf(r.engine.nodeHost, p.Shard)
	r.engine.setRequestClock(run)
	returned := datadir.StepStarted
	if rec.Begun {
		returned = datadir.StepUp
	}
	if err := r.journal.Record(key, returned, 0); err != nil {
		return err
	}
	cools := r.notes.on() && p.Shard != catalog.ShardID
	r.log.Log(routine(cools), "replica started", event.Is("replica-started"), zap.Uint64("shard", p.Shard),
		zap.Uint64("replica", uint64(own.ID)), zap.Stringer("birth", own.Birth))
	r.engine.catalogApplied.Notify()
	if own.Birth == catalog.BirthInitial && !rec.Begun {
		r.endings.leadNewborn(p, run, !cools)
	}
	return nil
}

// routine is the level of a line that every wake or cooling would write.
func routine(cools bool) zapcore.Level {
	if cools {
		return zap.DebugLevel
	}
	return zap.InfoLevel
}

// beginStart lets replicas start side by side, but for one whose start has ended the process before: it starts alone, so that
// no other is blamed if it does so again. The caller must call what it returns.
func (r *runner) beginStart(alone bool) (end func()) {
	if alone {
		r.startMu.Lock()
		return r.startMu.Unlock
	}
	r.startMu.RLock()
	return r.startMu.RUnlock
}

// shardLock serializes the starts and stops of one shard.
func (r *runner) shardLock(shard uint64) *waitlock.Mutex {
	return &r.shardMu[shard%uint64(len(r.shardMu))]
}

// callEngine starts the replica in the engine, with the state machine that it needs. The initial members are the same at every
// start, for ever.
func (r *runner) callEngine(p catalog.Placement, own catalog.Replica, run *running) error {
	err := r.disk.checkInodes()
	if err != nil && !r.engine.nodeHost.HasNodeInfo(p.Shard, uint64(own.ID)) {
		return fmt.Errorf("start replica %d of shard %d: %w", own.ID, p.Shard, err)
	}
	var members map[uint64]string
	join := own.Birth != catalog.BirthInitial
	if !join {
		members = make(map[uint64]string)
		for id, hostID := range p.Initial() {
			members[uint64(id)] = Target(hostID)
		}
	}
	cfg := witness.Config(r.replicaConfig(p.Shard, own.ID), birthRole(own.Birth))
	switch {
	case run.witness:
		err = r.engine.nodeHost.StartReplica(members, join, witness.NewStateMachine, cfg)
	case p.Shard == catalog.ShardID:
		err = r.engine.nodeHost.StartReplica(members, join, r.engine.catalogMachine.Create, cfg)
	default:
		err = r.startFull(members, join, run, cfg)
	}
	if errors.Is(err, dragonboat.ErrShardAlreadyExist) {
		return errBusyReplica
	}
	if err != nil {
		return fmt.Errorf("start replica %d of shard %d: %w", own.ID, p.Shard, err)
	}
	steps := r.engine.steps
	steps.load.add(steps.now(), nil, startBytes)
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
func (r *runner) replicaConfig(shard uint64, replica queue.ReplicaID) config.Config {
	return config.Config{
		ShardID:             shard,
		ReplicaID:           uint64(replica),
		ElectionRTT:         r.cfg.ElectionTicks,
		HeartbeatRTT:        r.cfg.HeartbeatTicks,
		CheckQuorum:         true,
		PreVote:             true,
		Quiesce:             r.sleep.allowed(shard),
		OrderedConfigChange: true,
		WaitReady:           true,
		SnapshotEntries:     r.cfg.SnapshotEntries,
		CompactionOverhead:  r.cfg.SnapshotEntries / 4,
		MaxInMemLogSize:     maxInMemLogBytes,
	}
}

// stop stops this host's replica of a shard, if it runs. It does not wait for the engine to let go of it.
func (r *runner) stop(shard uint64) {
	mu := r.shardLock(shard)
	mu.Lock()
	defer mu.Unlock()
	r.stopLocked(shard)
}

func (r *runner) stopLocked(shard uint64) {
	if _, noted := r.notes.Get(shard); (noted || r.notes.on()) && !r.tasks.Stopped() {
		r.notes.Drop(shard)
	}
	if v, ok := r.engine.replicas.Load(shard); ok {
		r.endLocked(v.(*running), false)
		r.revisit(shard)
	}
}

// cool stops a replica until its next use, if the replica still runs and commit returns true.
func (r *runner) cool(run *running, commit func() bool) bool {
	mu := r.shardLock(run.shard)
	mu.Lock()
	defer mu.Unlock()
	if now, _ := r.engine.replicas.Load(run.shard); now != run || !commit() {
		return false
	}
	if r.cfg.OnCooled != nil && !run.witness {
		r.cfg.OnCooled(run.shard)
	}
	r.endLocked(run, true)
	r.engine.registry.RemoveShard(run.shard)
	stream := r.inbound.lock(run.shard)
	defer stream.mu.Unlock()
	r.inbound.dropLocked(run.shard, stream)
	return true
}

func (r *runner) endLocked(run *running, cools bool) {
	shard := run.shard
	r.engine.replicas.Delete(shard)
	r.engine.backlogs.Close(&run.intake.backlog)
	r.engine.counted(run.shard, -1)
	err := r.engine.nodeHost.StopReplica(shard, uint64(run.id))
	if err != nil && !errors.Is(err, dragonboat.ErrShardNotFound) {
		r.log.Warn("replica not stopped", zap.Uint64("shard", shard), zap.Error(err))
	} else {
		run.reads.clear()
		dropReadyMarks(r.engine.nodeHost, shard)
	}
	r.engine.leaders.forget(shard)
	r.copies.forget(shard)
	r.outbound.forget(shard)
	dropReplicaSeries(run)
	r.log.Log(routine(cools), "replica stopped", event.Is("replica-stopped"), zap.Uint64("shard", shard),
		zap.Uint64("replica", uint64(run.id)))
	if run.state.stop() && r.cfg.OnReplicaStopped != nil {
		r.cfg.OnReplicaStopped(shard)
	}
}

// stopAll stops every replica, when the host closes.
func (r *runner) stopAll() {
	r.engine.replicas.Range(func(shard, _ any) bool {
		r.stop(shard.(uint64))
		return true
	})
}

// removeTimeout bounds the wait for the engine to let go of a stopped replica.
const removeTimeout = 10 * time.Second

// removeData removes what this host has of a stopped replica, from the log and from the store.
func (r *runner) removeData(ctx context.Context, key replicaKey, birth catalog.Birth) error {
	ctx, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	if err := r.engine.nodeHost.SyncRemoveData(ctx, key.Shard, key.Replica); err != nil {
		return fmt.Errorf("%w: %w", errBusyReplica, err)
	}
	if birth == catalog.BirthWitness || key.Shard == catalog.ShardID {
		return nil
	}
	return r.states.remove(key.Shard)
}

// lastEntry is called by the log after each durable save.
func (r *runner) lastEntry(shard, replica, index, term uint64) {
	if v, ok := r.engine.replicas.Load(shard); ok {
		run := v.(*running)
		run.saved(index, term)
		r.copies.reportOwn(run)
	}
	if r.cfg.OnLastEntry != nil {
		r.cfg.OnLastEntry(shard, queue.ReplicaID(replica), queue.Index(index), term)
	}
}

// recall takes up what a replica that starts again has on disk: in a shard in which nothing is written, no save will tell.
func (r *runner) recall(run *running) error {
	l := r.engine.raftLog.Load()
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

// reports returns what this host tells the others of its running replicas.
func (r *runner) reports() []peer.ShardReport {
	out := make([]peer.ShardReport, 0, r.engine.count())
	r.engine.replicas.Range(func(_, v any) bool {
		out = append(out, r.report(v.(*running)))
		return true
	})
	return out
}

func (r *runner) report(run *running) peer.ShardReport {
	leader, term := r.engine.ownLeader(run.shard)
	report := peer.ShardReport{Shard: run.shard, Replica: uint64(run.id), Leader: uint64(leader), Term: term}
	report.Hidden = run.restraint.withheld.Load() && r.standings.Hides(run.shard, run.id)
	if leader == run.id {
		report.FirstIndex = r.standings.FirstInDispute(run.shard)
	}
	if reader, ok := run.state.get(); ok {
		u := run.usage.of(reader)
		report.Applied, report.StoredBytes = uint64(u.Applied), u.Bytes
		report.OverheadBytes, report.UnmatchedBytes, report.Groups = u.OverheadBytes, u.UnmatchedBytes, u.Groups
	}
	report.LastIndex, report.LastTerm = run.last()
	report.Rest, report.Starved = peer.Rest(run.idle.rest.Load()), run.starved.Load()
	return report
}

// maxInMemLogBytes is how much of a replica's log may wait in memory; more proposals are refused with BACKPRESSURE.
const maxInMemLogBytes = 64 << 20
