package host

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/flow"
	"github.com/tierq/tierq/host/internal/moves"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/wal"
)

// engine is this host's Raft engine and the replicas that run in it. It knows nothing of the catalog's content.
type engine struct {
	service
	resident *resident
	registry *Registry
	leaders  *leaderBoard
	gate     *gate
	holds    holds
	steps    *steps
	stall    *stall
	backlogs *flow.BacklogPool
	replicas sync.Map     // shard → *running
	size     atomic.Int64 // of replicas

	catalogMachine *catalog.Machine
	catalogApplied task.Signal // this host's replica of the catalog has changed, or begun

	// Set by wire.
	clock *Clock
	use   func(*running) // wakes a sleeping replica before it is given work

	// Set by open.
	nodeHost *dragonboat.NodeHost
	sender   *flow.Sender
	raftLog  atomic.Pointer[wal.Log] // nil with a stock log
	// diskHasFailed says that the last process has ended by an error of the disk. Set before the engine opens.
	diskHasFailed bool
	deliver       atomic.Pointer[func(raftpb.Message)] // hands a message to the engine

	conflictAt atomic.Int64 // unix seconds of the last report
}

func newEngine(s service) *engine {
	e := &engine{
		service: s, registry: NewRegistry(), leaders: newLeaderBoard(), gate: newGate(),
		steps: newSteps(s.cfg.ExecWorkers, s.tasks.Uptime), stall: newStall(), catalogApplied: task.NewSignal(),
		backlogs: flow.NewBacklogPool(int(s.cfg.Memory.ReplicationBytes)),
	}
	e.catalogMachine = &catalog.Machine{OnChange: e.catalogApplied.Notify}
	e.registry.OnConflict = e.conflict
	return e
}

// running returns this host's full replica of a shard.
func (e *engine) running(shard uint64) (*running, error) {
	if e.tasks.Stopped() {
		return nil, task.ShuttingDown()
	}
	r, ok := e.replicas.Load(shard)
	if !ok || r.(*running).witness {
		return nil, notReplica(shard)
	}
	return r.(*running), nil
}

// using is running for a replica that is about to be given work. It wakes a replica that sleeps.
func (e *engine) using(shard uint64) (*running, error) {
	run, err := e.running(shard)
	if err != nil {
		return nil, err
	}
	if !run.idle.touch(e.tasks.Uptime()) {
		return nil, noLeader(shard, nil) // It has just gone cold.
	}
	e.use(run)
	return run, nil
}

// counted takes the start (1) or the stop (-1) of a shard's replica.
func (e *engine) counted(shard uint64, change int64) {
	e.size.Add(change)
	e.steps.count(shard, change)
}

// count returns how many replicas run.
func (e *engine) count() int { return int(e.size.Load()) }

// campaign makes a replica begin an election, if it is still in a term: by the message of a hand-over.
func (e *engine) campaign(p catalog.Placement, run *running, term uint64) {
	from := run.id
	if i := slices.IndexFunc(p.Replicas, func(r catalog.Replica) bool { return r.ID != run.id && r.Votes() }); i >= 0 {
		from = p.Replicas[i].ID
	}
	e.inject(raftpb.Message{
		Type: raftpb.TimeoutNow, ShardID: run.shard, To: uint64(run.id), From: uint64(from), Term: term,
	})
}

// foldWitness spares a stopped witness the replay of a long log at its next start.
func (e *engine) foldWitness(shard uint64, id queue.ReplicaID) error {
	const longLog = 1000
	log := e.raftLog.Load()
	if marks, _ := log.Marks(shard, uint64(id)); marks.Last < marks.SnapshotIndex+longLog {
		return nil
	}
	return log.FoldWitness(shard, uint64(id))
}

// reader implements RaftHost.Reader.
func (e *engine) reader(shard uint64) (queue.Reader, bool) {
	r, ok := e.replicas.Load(shard)
	if !ok {
		return nil, false
	}
	return r.(*running).state.get()
}

// SelfReplica implements RaftHost.SelfReplica.
func (e *engine) SelfReplica(shard uint64) (queue.ReplicaID, bool) {
	r, ok := e.replicas.Load(shard)
	if !ok {
		return 0, false
	}
	return r.(*running).id, true
}

// LogMarks says how far a replica's Raft log is on this host's disk. Commit is the commit index that this host knows,
// and may be in memory only.
type LogMarks struct{ Commit, Last, Snapshot uint64 }

// logMarks implements RaftHost.LogMarks.
func (e *engine) logMarks(shard uint64) (LogMarks, bool) {
	l := e.raftLog.Load()
	id, ok := e.SelfReplica(shard)
	if l == nil || !ok {
		return LogMarks{}, false
	}
	r, ok := l.Marks(shard, uint64(id))
	return LogMarks{Commit: r.Commit, Last: r.Last, Snapshot: r.SnapshotIndex}, ok
}

// stamp implements RaftHost.Stamp.
func (e *engine) stamp(shard uint64) (queue.Stamp, error) {
	t, err := e.timeOf(shard)
	return t.Stamp, err
}

// timeOf implements RaftHost.Time.
func (e *engine) timeOf(shard uint64) (ShardTime, error) {
	t, err := e.clock.now()
	if err != nil {
		return ShardTime{}, err
	}
	var clock queue.Stamp
	if r, ok := e.replicas.Load(shard); ok {
		clock = r.(*running).clock.now(e.clock.Boot())
	}
	return shardTime(t, clock), nil
}

// ownLeader returns the leader that this host's replica knows. The engine's event names a new leader before GetLeaderID
// does, so a caller that the event has woken gets the event's answer.
func (e *engine) ownLeader(shard uint64) (queue.ReplicaID, uint64) {
	if !e.gate.enter() {
		return 0, 0
	}
	defer e.gate.leave()
	leader, term, known, err := e.nodeHost.GetLeaderID(shard)
	if err != nil {
		return 0, term
	}
	if !known {
		leader = 0
	}
	if told := e.leaders.get(shard); told.term > term || told.term == term && leader == 0 {
		return told.replica, told.term
	}
	return queue.ReplicaID(leader), term
}

// requestTransfer asks the engine once for another leader, and does not wait.
func (e *engine) requestTransfer(shard uint64, to queue.ReplicaID) error {
	if _, err := e.using(shard); err != nil {
		return err
	}
	if !e.gate.enter() {
		return task.ShuttingDown()
	}
	defer e.gate.leave()
	err := e.nodeHost.RequestLeaderTransfer(shard, uint64(to))
	if err != nil && !errors.Is(err, dragonboat.ErrSystemBusy) {
		return notProposed(shard, err)
	}
	return nil
}

// awaitLeader implements RaftHost.AwaitLeader.
func (e *engine) awaitLeader(ctx context.Context, shard uint64) error {
	for {
		changed := e.leaders.changed.Next()
		if leader, _ := e.ownLeader(shard); leader != 0 {
			return nil
		}
		if err := e.tasks.Await(ctx, changed); err != nil {
			return err
		}
	}
}

// Membership is who is in a shard, by replica id, with the host of each.
type Membership struct {
	ChangeID  uint64 // index of the last change
	Full      map[queue.ReplicaID]uint64
	NonVoting map[queue.ReplicaID]uint64
	Witnesses map[queue.ReplicaID]uint64
	Removed   []queue.ReplicaID
}

// membership implements RaftHost.Membership.
func (e *engine) membership(ctx context.Context, shard uint64) (Membership, error) {
	if _, err := e.using(shard); err != nil {
		return Membership{}, err
	}
	ctx, cancel := e.deadline(ctx)
	defer cancel()
	defer context.AfterFunc(e.tasks.Context(), cancel)()
	if !e.gate.enter() {
		return Membership{}, task.ShuttingDown()
	}
	defer e.gate.leave()
	m, err := e.nodeHost.SyncGetShardMembership(ctx, shard)
	if err != nil {
		return Membership{}, readFailed(shard, err)
	}
	out := Membership{
		ChangeID: m.ConfigChangeID, Full: hosts(m.Nodes), NonVoting: hosts(m.NonVotings), Witnesses: hosts(m.Witnesses),
	}
	for id := range m.Removed {
		out.Removed = append(out.Removed, queue.ReplicaID(id))
	}
	return out, nil
}

// readFailed sorts the errors of a read, none of which has an effect.
func readFailed(shard uint64, err error) *code.Error {
	e := notProposed(shard, err)
	if errors.Is(err, dragonboat.ErrTimeout) || errors.Is(err, dragonboat.ErrCanceled) {
		return noLeader(shard, err)
	}
	return e
}

// hosts returns the host of each replica in a part of the engine's membership.
func hosts(targets map[uint64]string) map[queue.ReplicaID]uint64 {
	out := make(map[queue.ReplicaID]uint64, len(targets))
	for replica, target := range targets {
		id, err := ParseTarget(target)
		if err != nil {
			panic(fmt.Sprintf("BUG: replica %d is in a membership at %q", replica, target))
		}
		out[queue.ReplicaID(replica)] = id
	}
	return out
}

// deadline gives ctx the default deadline if it has none, because the engine demands a deadline.
func (e *engine) deadline(ctx context.Context) (context.Context, context.CancelFunc) {
	return task.WithDefaultTimeout(ctx, e.cfg.ProposeTimeout)
}

// conflict logs that a message claims another host for a replica. Each such message calls it, so it logs once in 10 s.
func (e *engine) conflict(shard, replica, hostID, claimed uint64) {
	now := time.Now().Unix()
	if last := e.conflictAt.Load(); now-last < 10 || !e.conflictAt.CompareAndSwap(last, now) {
		return
	}
	e.log.Error("two hosts say that they hold the same replica: a data directory was copied, or an id was given to "+
		"two hosts", event.Is("replica-held-twice"),
		zap.Uint64("shard", shard), zap.Uint64("replica", replica), zap.Uint64("at", hostID),
		zap.Uint64("claimedBy", claimed))
}

// recordWithoutCut asks the engine for a snapshot record that keeps the whole log. A failure only costs a longer scan.
func (e *engine) recordWithoutCut(ctx context.Context, shard uint64) {
	ctx, cancel := context.WithTimeout(ctx, e.engineTime(moves.AttemptTimeout))
	defer cancel()
	keep := dragonboat.SnapshotOption{OverrideCompactionOverhead: true, CompactionOverhead: math.MaxUint64}
	_, _ = e.nodeHost.SyncRequestSnapshot(ctx, shard, keep)
}

func (e *engine) snapshotAndCut(ctx context.Context, shard, to uint64) error {
	if !e.gate.enter() {
		return task.ShuttingDown()
	}
	defer e.gate.leave()
	cut := dragonboat.SnapshotOption{OverrideCompactionOverhead: true, CompactionIndex: to}
	_, err := e.nodeHost.SyncRequestSnapshot(ctx, shard, cut)
	return err
}

// ownReport is the part of a replica's report that says how far the replica is. It does not touch the state, which an
// install may hold.
func (e *engine) ownReport(run *running) peer.ShardReport {
	leader, term := e.ownLeader(run.shard)
	run.lastMu.Lock()
	defer run.lastMu.Unlock()
	return peer.ShardReport{
		Shard: run.shard, Leader: uint64(leader), Term: term, LastIndex: run.lastIndex, Applied: run.applied.Load(),
	}
}

// inject hands this host's engine a message as if another host had sent it.
func (e *engine) inject(m raftpb.Message) {
	deliver := e.deliver.Load()
	if deliver == nil || !e.gate.enter() {
		return
	}
	defer e.gate.leave()
	(*deliver)(m)
}

// connect takes the engine's own handler of messages that come from elsewhere.
func (e *engine) connect(requests raftio.MessageHandler, deployment uint64) {
	deliver := func(m raftpb.Message) {
		requests(raftpb.MessageBatch{
			DeploymentId: deployment, BinVer: raftio.TransportBinVersion, Requests: []raftpb.Message{m},
		})
	}
	e.deliver.Store(&deliver)
}
