package lifecycle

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
	"github.com/tierq/tierq/host/internal/coldstart"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/election"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/quarantine"
	"github.com/tierq/tierq/host/internal/quiesce"
	"github.com/tierq/tierq/host/internal/storage"
	"github.com/tierq/tierq/host/internal/tracker"
	"github.com/tierq/tierq/host/internal/transport"
	"github.com/tierq/tierq/internal/waitlock"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/store"
	"github.com/tierq/tierq/witness"
)

// MaxStarts is how often the process may crash during a replica's start before that replica is no longer started.
const MaxStarts = 2

// Runner starts and stops this host's replicas, and passes the events of their state machines on to the other parts.
type Runner struct {
	*env.Env
	cfg           *Config
	engine        *engine.Engine
	disk          *storage.Disk
	journal       *datadir.Journal
	store         *store.Store // nil on a witness host
	roster        *fleetview.Roster
	standings     *quarantine.Table
	tracker       *tracker.Tracker
	quiescer      *quiesce.Quiescer
	firstElection *election.FirstElection
	inbound       *transport.SnapshotReceiver
	outbound      *transport.SnapshotSender
	failures      *Failures
	isolation     *Isolation
	compactor     *Compactor
	spiller       *Spiller
	summaries     *coldstart.Summaries
	Revisit       func(shard uint64) // asks the reconciler to look at a shard; the owner sets it

	// Lock order: startMu, then one of shardMu.
	startMu waitlock.RWMutex   // is held for writing by a start that must run alone; see beginStart
	shardMu [64]waitlock.Mutex // each serializes the starts and stops of the shards that map to it
}

// Start starts this host's replica of a shard, in the role that it was created with. The caller has checked that the
// replica may run. The journal records each start, so that a start which crashes the process is noticed.
func (r *Runner) Start(p catalog.Placement, own catalog.Replica) error {
	defer r.beginStart(r.journal.Get(datadir.ReplicaKey{Shard: p.Shard, Replica: uint64(own.ID)}).Starts > 0)()
	mu := r.shardLock(p.Shard)
	mu.Lock()
	defer mu.Unlock()
	if _, runs := r.engine.SelfReplica(p.Shard); runs {
		return nil // A swap has started it meanwhile.
	}
	return r.startLocked(p, own)
}

// startLocked implements Start. The caller has called beginStart, and holds the shard's lock.
func (r *Runner) startLocked(p catalog.Placement, own catalog.Replica) error {
	key := datadir.ReplicaKey{Shard: p.Shard, Replica: uint64(own.ID)}
	rec := r.journal.Get(key)
	if rec.Removing { // The replica's removal has begun while this start was waiting.
		return ErrLost
	}
	if rec.Begun && own.Birth != catalog.BirthWitness && p.Shard != catalog.ShardID {
		if err := r.finishSwap(key); err != nil {
			return err
		}
		if err := r.checkReplay(key); err != nil {
			return err
		}
	}
	// Dragonboat's start removes the partial file of an arriving snapshot, and would panic at that stream's next chunk.
	defer r.inbound.Abort(p.Shard)()
	if err := r.journal.Record(key, datadir.StepStarting, 0); err != nil {
		return err
	}
	if !rec.Begun {
		if err := saveFirstLog(r.engine.RaftLog(), p, own); err != nil {
			return errors.Join(err, r.journal.Record(key, datadir.StepUp, 0))
		}
	}
	run := r.engine.NewReplica(p.Shard, own.ID, own.Birth == catalog.BirthWitness)
	r.quiescer.OnStart(run)
	r.tracker.OnStart(p, run)
	run.SetWithheld(r.standings.Of(p.Shard).Of(own.ID).Quarantined)
	if p.Shard == catalog.ShardID && !run.Witness {
		r.isolation.openCatalog(run)
	}
	if err := r.loadLastEntry(run); err != nil {
		return errors.Join(err, r.journal.Record(key, datadir.StepUp, 0))
	}
	err := r.engine.Start(run, func(nh *dragonboat.NodeHost) error { return r.callEngine(nh, p, own, run) })
	if err != nil {
		return errors.Join(err, r.journal.Record(key, datadir.StepUp, 0))
	}
	returned := datadir.StepStarted
	if rec.Begun {
		returned = datadir.StepUp
	}
	if err := r.journal.Record(key, returned, 0); err != nil {
		return err
	}
	cools := r.summaries.On() && p.Shard != catalog.ShardID
	r.Log.Log(startLogLevel(cools), "replica started", event.Is("replica-started"), zap.Uint64("shard", p.Shard),
		zap.Uint64("replica", uint64(own.ID)), zap.Stringer("birth", own.Birth))
	r.engine.CatalogApplied.Notify()
	if own.Birth == catalog.BirthInitial && !rec.Begun {
		r.firstElection.Begin(p, run, !cools)
	}
	return nil
}

// startLogLevel returns the level for the log lines about starts and stops. They are routine if shards go cold.
func startLogLevel(cools bool) zapcore.Level {
	if cools {
		return zap.DebugLevel
	}
	return zap.InfoLevel
}

// beginStart lets replicas start in parallel. If the argument alone is true, it waits until no other start runs, and
// keeps others out. That is for a replica whose start has crashed the process before, so that no other replica is
// blamed if it does so again. The caller must call the returned function after the start.
func (r *Runner) beginStart(alone bool) (end func()) {
	if alone {
		r.startMu.Lock()
		return r.startMu.Unlock
	}
	r.startMu.RLock()
	return r.startMu.RUnlock
}

// shardLock returns the mutex that serializes the starts and stops of a shard.
func (r *Runner) shardLock(shard uint64) *waitlock.Mutex {
	return &r.shardMu[shard%uint64(len(r.shardMu))]
}

// callEngine starts the replica in the NodeHost, with the state machine of a witness, the catalog or a queue.
// Dragonboat needs the same initial members at every start.
func (r *Runner) callEngine(
	nh *dragonboat.NodeHost, p catalog.Placement, own catalog.Replica, run *engine.Replica,
) error {
	err := r.disk.CheckInodes()
	if err != nil && !r.engine.HasData(run.Key()) {
		return fmt.Errorf("start replica %d of shard %d: %w", own.ID, p.Shard, err)
	}
	var members map[uint64]string
	join := own.Birth != catalog.BirthInitial
	if !join {
		members = make(map[uint64]string)
		for id, hostID := range p.Initial() {
			members[uint64(id)] = engine.Target(hostID)
		}
	}
	cfg := witness.Config(r.replicaConfig(p.Shard, own.ID), birthRole(own.Birth))
	switch {
	case run.Witness:
		err = nh.StartReplica(members, join, witness.NewStateMachine, cfg)
	case p.Shard == catalog.ShardID:
		err = nh.StartReplica(members, join, r.engine.Catalog.Create, cfg)
	default:
		err = r.startFull(nh, members, join, run, cfg)
	}
	if errors.Is(err, dragonboat.ErrShardAlreadyExist) {
		return engine.ErrBusy
	}
	if err != nil {
		return fmt.Errorf("start replica %d of shard %d: %w", own.ID, p.Shard, err)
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

// replicaConfig returns a replica's Raft settings. They are the same on all hosts of a fleet, except for the length of
// the log and for quiescing.
func (r *Runner) replicaConfig(shard uint64, replica queue.ReplicaID) config.Config {
	return config.Config{
		ShardID:             shard,
		ReplicaID:           uint64(replica),
		ElectionRTT:         r.ElectionTicks,
		HeartbeatRTT:        r.HeartbeatTicks,
		CheckQuorum:         true,
		PreVote:             true,
		Quiesce:             r.quiescer.Allowed(shard),
		OrderedConfigChange: true,
		WaitReady:           true,
		SnapshotEntries:     r.cfg.SnapshotEntries,
		CompactionOverhead:  r.cfg.SnapshotEntries / 4,
		MaxInMemLogSize:     maxInMemLogBytes,
	}
}

// Stop stops this host's replica of a shard, if it runs. It does not wait until dragonboat has released the replica.
func (r *Runner) Stop(shard uint64) {
	mu := r.shardLock(shard)
	mu.Lock()
	defer mu.Unlock()
	r.stopLocked(shard)
}

func (r *Runner) stopLocked(shard uint64) {
	if _, noted := r.summaries.Get(shard); (noted || r.summaries.On()) && !r.Tasks.Stopped() {
		r.summaries.Drop(shard)
	}
	if run, ok := r.engine.Replica(shard); ok {
		r.stopRunningLocked(run, false)
		r.Revisit(shard)
	}
}

// StopIdle makes a replica cold, and reports whether it did. If the replica still runs, StopIdle calls the given
// function under the shard's lock, and stops the replica only if that function returns true.
func (r *Runner) StopIdle(run *engine.Replica, commit func() bool) bool {
	mu := r.shardLock(run.Shard)
	mu.Lock()
	defer mu.Unlock()
	if now, _ := r.engine.Replica(run.Shard); now != run || !commit() {
		return false
	}
	if r.cfg.OnCooled != nil && !run.Witness {
		r.cfg.OnCooled(run.Shard)
	}
	r.stopRunningLocked(run, true)
	r.engine.Registry().RemoveShard(run.Shard)
	r.inbound.Forget(run.Shard)()
	return true
}

func (r *Runner) stopRunningLocked(run *engine.Replica, cools bool) {
	shard := run.Shard
	r.engine.Stop(run)
	r.tracker.Forget(shard)
	r.outbound.Forget(shard)
	r.Log.Log(startLogLevel(cools), "replica stopped", event.Is("replica-stopped"), zap.Uint64("shard", shard),
		zap.Uint64("replica", uint64(run.ID)))
	if run.CloseState() && r.cfg.OnReplicaStopped != nil {
		r.cfg.OnReplicaStopped(shard)
	}
}

// StopAll stops every replica, when the host closes.
func (r *Runner) StopAll() {
	for run := range r.engine.Replicas() {
		r.Stop(run.Shard)
	}
}

// removeTimeout bounds the wait until dragonboat has released a stopped replica.
const removeTimeout = 10 * time.Second

// RemoveData removes what this host has of a stopped replica, from the log and from the store.
//
// That also removes the replica's damaged blocks from the store (queue/store/DESIGN.md#damage has the limits).
func (r *Runner) RemoveData(ctx context.Context, key datadir.ReplicaKey, birth catalog.Birth) error {
	ctx, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	if err := r.engine.RemoveData(ctx, key); err != nil {
		return fmt.Errorf("%w: %w", engine.ErrBusy, err)
	}
	if birth == catalog.BirthWitness || key.Shard == catalog.ShardID {
		return nil
	}
	if err := r.store.DeleteShard(key.Shard); err != nil {
		return err
	}
	r.store.Sync()
	return nil
}

// maxInMemLogBytes is how much of a replica's log may wait in memory; more proposals are refused with BACKPRESSURE.
const maxInMemLogBytes = 64 << 20

// Forget removes the last traces of a replica whose shard the catalog has forgotten. It drops the journal's record
// last, so that a crash or an error leads to another attempt.
func (r *Runner) Forget(key datadir.ReplicaKey) error {
	mu := r.shardLock(key.Shard)
	mu.Lock()
	defer mu.Unlock()
	defer r.inbound.Forget(key.Shard)()
	if err := r.disk.SnapshotFiles().RemoveReplica(key); err != nil {
		return err
	}
	r.engine.Forget(key.Shard)
	r.tracker.Forget(key.Shard)
	r.outbound.Forget(key.Shard)
	r.journal.Forget(key)
	return nil
}

// These errors say why a replica is not started. The reconciler logs each once.
var (
	ErrLeftOut = errors.New("the process ended twice while this replica was being started, so it is left out: " +
		"see the log of the former runs, and report it")
	ErrLost = errors.New("the data of this replica are gone, so it is not started: it waits to be replaced")
)
