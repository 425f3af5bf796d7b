package engine

import (
	"context"
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/clock"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/flow"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/wal"
)

// Options are the settings of an Engine. host.Config and host.MemoryConfig document those of the same name.
type Options struct {
	// RaftAddr is the address at which other hosts reach this host. RaftListen, if set, is bound instead.
	RaftAddr, RaftListen string
	ExecWorkers          uint64
	ManyShards           bool
	// FarBehind is the number of entries that a follower may lack and still count as up to date.
	FarBehind        uint64
	ReplicationBytes int64
	StateWorkers     int

	// The settings of the Raft log.
	LogKind                      wal.Kind
	LogCacheBytes, LogIndexBytes int64
	LogIdleFiles                 int
	LowSpaceBytes                uint64
	Registerer                   prometheus.Registerer
}

// Engine is this host's NodeHost, and the table of the replicas that run in it.
type Engine struct {
	*env.Env
	opts     Options
	host     *openHost
	registry *Registry
	leaders  *leaderCache
	gate     *gate
	blocks   proposalBlocks
	progress *progress
	stall    *stall
	backlogs *flow.BacklogPool
	replicas sync.Map     // shard → *Replica
	size     atomic.Int64 // the number of entries in replicas

	Catalog *catalog.Machine
	// CatalogApplied is notified when the catalog's replica has applied a change, and when a replica has started.
	CatalogApplied task.Signal

	// The caller of New must set Clock and OnUse before it calls Open.
	Clock *clock.Clock
	OnUse func(*Replica) // wakes a sleeping replica before it is given work

	// Open sets the following fields, up to and including e.deliver.
	nodeHost *dragonboat.NodeHost
	sender   *flow.Sender
	raftLog  atomic.Pointer[wal.Log] // see RaftLog
	// diskHasFailed is Hooks.DiskFailed.
	diskHasFailed bool
	deliver       atomic.Pointer[func(raftpb.Message)] // hands a message to the engine

	conflictAt atomic.Int64 // when Engine.conflict last logged, in Unix seconds
	overloaded atomic.Bool  // see SetOverloaded
}

// New returns an engine that runs nothing yet. It touches no file and no port before Open.
func New(e *env.Env, o Options) *Engine {
	engine := &Engine{
		Env: e, opts: o, registry: NewRegistry(), leaders: newLeaderCache(), gate: newGate(),
		progress: newProgress(o.ExecWorkers, e.Tasks.Uptime), stall: newStall(), CatalogApplied: task.NewSignal(),
		backlogs: flow.NewBacklogPool(int(o.ReplicationBytes)),
	}
	engine.Catalog = &catalog.Machine{OnChange: engine.CatalogApplied.Notify}
	engine.registry.OnConflict = engine.conflict
	return engine
}

// Registry returns the table in which the engine finds the host and the address of each replica.
func (e *Engine) Registry() *Registry { return e.registry }

// RaftLog returns the host's Raft log. It is nil before Open, and with one of dragonboat's own logs, which exist only
// for comparison in benchmarks.
func (e *Engine) RaftLog() *wal.Log { return e.raftLog.Load() }

// Sender returns the flow control for the entries that this host's leaders send. It is nil before Open.
func (e *Engine) Sender() *flow.Sender { return e.sender }

// Replica returns this host's running replica of a shard, which may be a witness.
func (e *Engine) Replica(shard uint64) (*Replica, bool) {
	v, ok := e.replicas.Load(shard)
	run, _ := v.(*Replica)
	return run, ok
}

// Replicas iterates over the running replicas, in no particular order. Replicas may start and stop meanwhile.
func (e *Engine) Replicas() iter.Seq[*Replica] {
	return func(yield func(*Replica) bool) {
		e.replicas.Range(func(_, v any) bool { return yield(v.(*Replica)) })
	}
}

// FullReplica returns this host's running full replica of a shard. The error is NOT_REPLICA or SHUTTING_DOWN.
func (e *Engine) FullReplica(shard uint64) (*Replica, error) {
	if e.Tasks.Stopped() {
		return nil, task.ShuttingDown()
	}
	r, ok := e.replicas.Load(shard)
	if !ok || r.(*Replica).Witness {
		return nil, NotReplica(shard)
	}
	return r.(*Replica), nil
}

// using returns the same as FullReplica, for a caller that is about to propose or read. It wakes a replica that sleeps,
// and keeps the replica from going cold.
func (e *Engine) using(shard uint64) (*Replica, error) {
	run, err := e.FullReplica(shard)
	if err != nil {
		return nil, err
	}
	if !run.Touch(e.Tasks.Uptime()) {
		return nil, NoLeader(shard, nil) // The replica has just gone cold.
	}
	e.OnUse(run)
	return run, nil
}

// Count returns how many replicas run.
func (e *Engine) Count() int { return int(e.size.Load()) }

// Reader returns the state of this host's full replica of a queue's shard, once that state is open.
func (e *Engine) Reader(shard uint64) (queue.Reader, bool) {
	r, ok := e.replicas.Load(shard)
	if !ok {
		return nil, false
	}
	return r.(*Replica).state.get()
}

// SelfReplica returns the id of this host's replica of a shard, full or witness, while that replica runs.
func (e *Engine) SelfReplica(shard uint64) (queue.ReplicaID, bool) {
	r, ok := e.replicas.Load(shard)
	if !ok {
		return 0, false
	}
	return r.(*Replica).ID, true
}

// LogMarks holds three indexes of a replica's Raft log. Last is the index of the last entry on this host's disk, and
// Snapshot that of the newest snapshot record. Commit is the commit index that this host knows, and may be in memory
// only.
type LogMarks struct{ Commit, Last, Snapshot uint64 }

// LogMarks returns the commit index, last index and snapshot index of this host's replica, all read at one moment. It
// returns false if the replica does not run, or if RaftLog is nil.
func (e *Engine) LogMarks(shard uint64) (LogMarks, bool) {
	l := e.raftLog.Load()
	id, ok := e.SelfReplica(shard)
	if l == nil || !ok {
		return LogMarks{}, false
	}
	r, ok := l.Marks(shard, uint64(id))
	return LogMarks{Commit: r.Commit, Last: r.Last, Snapshot: r.SnapshotIndex}, ok
}

// Stamp returns the timestamp for a shard's next command. That is the field Stamp of what Engine.Time returns.
func (e *Engine) Stamp(shard uint64) (queue.Stamp, error) {
	t, err := e.Time(shard)
	return t.Stamp, err
}

// Time returns the present for a shard. The error is CLOCK_SKEW while this host's clock differs from the fleet's.
func (e *Engine) Time(shard uint64) (clock.ShardTime, error) {
	if run, ok := e.Replica(shard); ok {
		return e.Clock.TimeOf(&run.clock)
	}
	return e.Clock.TimeOf(nil)
}

// Deadline gives ctx the default timeout of proposals if it has no deadline, because dragonboat demands one.
func (e *Engine) Deadline(ctx context.Context) (context.Context, context.CancelFunc) {
	return task.WithDefaultTimeout(ctx, e.ProposeTimeout)
}

// conflict logs that a message claims a second host for a replica. It is called for each such message, and so logs only
// once in 10 s.
func (e *Engine) conflict(shard, replica, hostID, claimed uint64) {
	now := time.Now().Unix()
	if last := e.conflictAt.Load(); now-last < 10 || !e.conflictAt.CompareAndSwap(last, now) {
		return
	}
	e.Log.Error("two hosts say that they hold the same replica: a data directory was copied, or an id was given to "+
		"two hosts", event.Is("replica-held-twice"),
		zap.Uint64("shard", shard), zap.Uint64("replica", replica), zap.Uint64("at", hostID),
		zap.Uint64("claimedBy", claimed))
}

// OwnReport returns a replica's leader, term, last index and applied index. It does not touch the state machine, whose
// lock may be held for long by the install of a snapshot.
func (e *Engine) OwnReport(run *Replica) peer.ShardReport {
	leader, term := e.OwnLeader(run.Shard)
	run.lastMu.Lock()
	defer run.lastMu.Unlock()
	return peer.ShardReport{
		Shard: run.Shard, Leader: uint64(leader), Term: term, LastIndex: run.lastIndex, Applied: run.applied.Load(),
	}
}

// Inject hands this host's engine a message as if another host had sent it. It does nothing while the engine is closed.
func (e *Engine) Inject(m raftpb.Message) {
	deliver := e.deliver.Load()
	if deliver == nil || !e.gate.enter() {
		return
	}
	defer e.gate.leave()
	(*deliver)(m)
}

// Connect stores dragonboat's handler of arriving messages, so that Inject can call it. The transport's factory calls
// Connect, because dragonboat gives that handler only to the factory.
func (e *Engine) Connect(requests raftio.MessageHandler, deployment uint64) {
	deliver := func(m raftpb.Message) {
		requests(raftpb.MessageBatch{
			DeploymentId: deployment, BinVer: raftio.TransportBinVersion, Requests: []raftpb.Message{m},
		})
	}
	e.deliver.Store(&deliver)
}

// termsSaved records the terms of the updates that the log has made durable, for SavedTerm.
func (e *Engine) termsSaved(updates []raftpb.Update) {
	for i := range updates {
		if u := &updates[i]; u.Term != 0 {
			if v, ok := e.replicas.Load(u.ShardID); ok && uint64(v.(*Replica).ID) == u.ReplicaID {
				v.(*Replica).savedTerm.Store(u.Term)
			}
		}
	}
}

// SavedTerm returns the last term that a shard's replica has saved since its start, or 0 if the replica does not run. A
// leader has always saved a term since its start.
func (e *Engine) SavedTerm(shard uint64) uint64 {
	if v, ok := e.replicas.Load(shard); ok {
		return v.(*Replica).savedTerm.Load()
	}
	return 0
}

// Durable returns the last index that this host's full replica of a shard has on disk, or 0 if the replica does not
// run.
func (e *Engine) Durable(shard uint64) uint64 {
	run, err := e.FullReplica(shard)
	if err != nil {
		return 0
	}
	index, _ := run.LastEntry()
	return index
}
