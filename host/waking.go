package host

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"
	"golang.org/x/time/rate"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/cold"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// The bounds of a host on the wakes that calls ask for. A call beyond them is refused with BACKPRESSURE.
const (
	// WakesPerSecond is the most wakes that begin in a second.
	WakesPerSecond = 500
	// MaxWaitingWakes is the most wakes that wait or are under way, and MaxTenantWakes the most of one tenant.
	MaxWaitingWakes = 1024
	MaxTenantWakes  = 256
)

const (
	// wakesAtOnce bounds the wakes of calls that are under way. A wake lasts until its shard has a leader, so a slow
	// host slows the wakes of the others.
	wakesAtOnce = 32
	// electWithin is how long a wake waits for a leader.
	electWithin = 1500 * time.Millisecond
	// electPoll is the first pause between two looks for a leader, and the pause grows with the wait.
	electPoll = 500 * time.Microsecond
	// heldMessages bounds the messages that wait for a replica's start. Raft sends the others again.
	heldMessages = 64
	// engineLetsGo is after how long the engine has surely let go of a stopped replica.
	engineLetsGo = time.Second
)

// cause is why a replica is started.
type cause int

const (
	byCall    cause = iota // a caller waits
	byMessage              // another replica has begun
	byHost                 // the catalog, a due time or the backlog
)

// startWithin is how long calls wait for one replica's start. A start that takes longer has met a sick disk.
const startWithin = 3 * time.Second

// waker starts this host's replicas, one start of a shard at a time. It begins the election of a cold shard, and holds
// Raft's messages for a replica that starts.
type waker struct {
	service
	engine *engine
	notes  *notes
	roster *fleetview.Roster
	copies *copies

	// Set by wire.
	start   func(ctx context.Context, p catalog.Placement, r catalog.Replica) error
	revisit func(shard uint64)
	deliver raftio.MessageHandler // set with the transport

	slots   chan struct{}
	pacer   wakePacer // of slots
	limiter *rate.Limiter
	wakes   sync.Map // shard → *wake; changed under mu

	mu       sync.Mutex
	opened   bool
	starting int
	waiting  int            // the wakes of calls
	tenants  map[string]int // the same by tenant

	woken, refused atomic.Uint64
}

// wake is one start of a replica.
type wake struct {
	cause   cause
	tenant  string
	needed  task.Signal   // a message has come, so the wake must not wait in line
	overdue chan struct{} // the start has taken startWithin
	started chan struct{} // replica and err are valid
	replica queue.ReplicaID
	err     error
	done    chan struct{} // the shard has a leader, or the wait for one is over

	mu             sync.Mutex
	held           []raftpb.MessageBatch
	passing, leads bool // which messages pass: all but proposals and reads; those too
}

func newWaker(s service, e *engine, n *notes, r *fleetview.Roster, c *copies) *waker {
	return &waker{
		service: s, engine: e, notes: n, roster: r, copies: c, tenants: map[string]int{},
		slots: make(chan struct{}, wakesAtOnce), limiter: rate.NewLimiter(WakesPerSecond, wakesAtOnce),
	}
}

func (w *waker) underWay(shard uint64) *wake {
	v, _ := w.wakes.Load(shard)
	k, _ := v.(*wake)
	return k
}

// touch says whether a replica runs and has finished its wake, and then keeps it from going cold for a moment.
func (w *waker) touch(shard uint64) bool {
	v, runs := w.engine.replicas.Load(shard)
	return runs && v.(*running).idle.touch(w.tasks.Uptime()) && w.underWay(shard) == nil
}

// forCall begins the wake of a cold full replica. The wake is nil if the replica runs, or cannot be woken here.
func (w *waker) forCall(shard uint64) (*wake, error) {
	if w.touch(shard) || !w.notes.on() {
		return nil, nil
	}
	if k := w.underWay(shard); k != nil {
		return k, nil
	}
	p, r, ok := w.notes.own(shard)
	if note, known := w.notes.Get(shard); !ok || r.Birth == catalog.BirthWitness || known && !note.Cold {
		return nil, nil // The reconciler starts a replica that has stopped in trouble.
	}
	if !w.roster.MayElect(p) {
		return nil, noLeader(shard, nil)
	}
	return w.begin(shard, byCall)
}

// await implements Cold.Wake.
func (w *waker) await(ctx context.Context, shard uint64) error {
	k, err := w.forCall(shard)
	if k == nil {
		return err
	}
	if deadline, ok := ctx.Deadline(); ok { // The caller must still hear why it gets nothing.
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	select {
	case <-k.done:
	case <-k.overdue: // The caller finds no replica here, and turns to another host.
	case <-w.tasks.Context().Done():
		return task.ShuttingDown()
	case <-ctx.Done():
		select {
		case <-k.started:
		default:
			return w.refuse("the partition is cold, and has not started in time")
		}
	}
	return nil
}

// startNow starts a replica for the reconciler, and does not wait for a leader. A wake that is under way may be for the
// replica that this one replaces. The failure of that wake says nothing about this replica, so another wake follows.
func (w *waker) startNow(ctx context.Context, shard uint64, replica queue.ReplicaID) error {
	for first := true; ; first = false {
		k, err := w.begin(shard, byHost)
		if err != nil {
			return err
		}
		k.needed.Notify()
		if err := w.tasks.Await(ctx, k.started); err != nil {
			return err
		}
		if k.err == nil || k.replica == replica || !first {
			return k.err
		}
		if err := w.tasks.Await(ctx, k.done); err != nil {
			return err
		}
	}
}

// begin returns the wake of a shard that is under way, or a new one.
func (w *waker) begin(shard uint64, why cause) (*wake, error) {
	q, _ := w.roster.Catalog().QueueOfShard(shard)
	w.mu.Lock()
	defer w.mu.Unlock()
	if k := w.underWay(shard); k != nil {
		return k, nil
	}
	switch running := w.engine.count(); {
	case !w.opened:
		return nil, task.ShuttingDown()
	case why == byCall && running+w.waiting >= w.cfg.MaxRunning,
		why == byMessage && running+w.starting >= 2*w.cfg.MaxRunning:
		return nil, w.refuse("the partition is cold, and this host runs as many replicas as cold.max_running allows")
	case why == byCall && running+w.waiting >= lowMemoryRunning && w.cfg.Memory.isLow():
		return nil, w.refuse("the partition is cold, and this host is near its memory limit")
	case why == byCall && (w.waiting >= MaxWaitingWakes || w.tenants[q.Tenant] >= MaxTenantWakes):
		return nil, w.refuse("the partition is cold, and too many others wait for their start")
	case why == byCall:
		w.waiting++
		w.tenants[q.Tenant]++
	}
	k := &wake{
		cause: why, tenant: q.Tenant, needed: task.NewSignal(),
		overdue: make(chan struct{}), started: make(chan struct{}), done: make(chan struct{}),
	}
	w.starting++
	w.wakes.Store(shard, k)
	go w.run(shard, k)
	return k, nil
}

func (w *waker) refuse(why string) error {
	w.refused.Add(1)
	return &code.Error{
		Code: code.Backpressure, Effect: code.EffectNone, RetryAfterMs: 500, Text: why + ": repeat after a pause",
	}
}

// open lets wakes begin, and has the host's close wait for them.
func (w *waker) open() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.opened = true
	w.tasks.Go(func(ctx context.Context) {
		<-ctx.Done()
		w.mu.Lock()
		w.opened = false
		w.mu.Unlock()
		for _, k := range w.wakes.Range {
			<-k.(*wake).done
		}
	})
}

func (w *waker) run(shard uint64, k *wake) {
	defer w.end(shard, k)
	ctx := w.tasks.Context()
	if k.cause == byCall {
		select {
		case w.slots <- struct{}{}:
			_ = w.limiter.Wait(ctx)
			end := w.pacer.begin(func() { <-w.slots })
			defer func() { end(w.engine.count()) }()
		case <-k.needed:
		case <-ctx.Done():
		}
	}
	p, _ := w.roster.Placement(shard)
	r, _ := p.OnHost(w.cfg.HostID)
	cools := w.notes.on() && shard != catalog.ShardID
	var note cold.Note
	if cools {
		note, _ = w.notes.of(shard, r)
	}
	overdue := time.AfterFunc(startWithin, func() { close(k.overdue) })
	k.replica, k.err = r.ID, w.startReplica(ctx, p, r, note)
	overdue.Stop()
	close(k.started)
	v, runs := w.engine.replicas.Load(shard)
	switch {
	case !runs && cools:
		if w.notes.Drop(shard) { // The reconciler tries again, and says why it fails.
			w.revisit(shard)
		}
	case runs && cools:
		w.woken.Add(1)
		w.elect(ctx, p, v.(*running), note, k)
	}
}

func (w *waker) startReplica(ctx context.Context, p catalog.Placement, r catalog.Replica, note cold.Note) error {
	ctx, cancel := context.WithTimeout(ctx, itemTimeout)
	defer cancel()
	if ctx.Err() != nil {
		return task.ShuttingDown()
	}
	if rested := w.notes.Woke(p.Shard, w.tasks.Uptime()); r.Birth == catalog.BirthWitness && note.LastIndex > 0 &&
		rested > engineLetsGo {
		if err := w.engine.foldWitness(p.Shard, r.ID); err != nil {
			return err
		}
	}
	for began := time.Now(); ; task.Pause(ctx, time.Millisecond) {
		err := w.start(ctx, p, r)
		if !note.Cold || !errors.Is(err, errBusyReplica) || ctx.Err() != nil || time.Since(began) > engineLetsGo {
			return err
		}
	}
}

func (w *waker) end(shard uint64, k *wake) {
	w.release(k, true)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.wakes.Delete(shard)
	if w.starting--; k.cause == byCall {
		w.waiting--
		if w.tenants[k.tenant]--; w.tenants[k.tenant] == 0 {
			delete(w.tenants, k.tenant)
		}
	}
	close(k.done)
}

// elect gives a started replica its held messages, lets it campaign if no other replica will lead, and waits until a
// leader has committed an entry. Such a leader answers reads.
func (w *waker) elect(ctx context.Context, p catalog.Placement, run *running, note cold.Note, k *wake) {
	log := w.engine.raftLog.Load()
	term := max(log.Term(p.Shard, uint64(run.id)), bootstrapTerm)
	if run.witness {
		return
	}
	w.expectCopies(p, run, note)
	held := w.release(k, false)
	campaigns := note.Cold || term == bootstrapTerm && k.cause == byCall || w.othersAreCold(p, run)
	for i := range held {
		m := &held[i].Requests[0]
		campaigns = campaigns && !yieldsTo(m, term, run)
		if m.Type == raftpb.RequestVote { // The request moves the replica to its term.
			term = max(term, m.Term)
		}
	}
	for began := time.Now(); time.Since(began) < electWithin && ctx.Err() == nil; {
		leader, leaderTerm := w.engine.ownLeader(p.Shard)
		marks, runs := w.engine.logMarks(p.Shard)
		if index, lastTerm := run.last(); !runs || leader != 0 && lastTerm == leaderTerm && marks.Commit >= index {
			return
		}
		// The engine ignores the message until the replica has gone through its log, and from the next term on.
		if campaigns && leader == 0 && log.Term(p.Shard, uint64(run.id)) <= term {
			w.engine.campaign(p, run, term)
		}
		task.Pause(ctx, electPoll+time.Since(began)/8)
	}
}

// yieldsTo says whether a message comes from a leader, or from a candidate that the replica will vote for.
func yieldsTo(m *raftpb.Message, term uint64, run *running) bool {
	if !asksForVote(m) {
		return m.Term >= term && (m.Type == raftpb.Heartbeat || m.Type == raftpb.Replicate)
	}
	var own peer.ShardReport
	own.LastIndex, own.LastTerm = run.last()
	return m.Term > term && fleetview.CompareLogs(peer.ShardReport{LastIndex: m.LogIndex, LastTerm: m.LogTerm}, own) >= 0
}

func asksForVote(m *raftpb.Message) bool {
	return m.Type == raftpb.RequestVote || m.Type == raftpb.RequestPreVote
}

// othersAreCold says whether some other replica is known to be cold, and none that could lead is known to run.
func (w *waker) othersAreCold(p catalog.Placement, run *running) (some bool) {
	for _, r := range p.Replicas {
		report, ok := w.roster.Reported(r.HostID, p.Shard)
		if !ok || r.ID == run.id || r.Birth == catalog.BirthWitness || !w.roster.Up(r.HostID) {
			continue
		}
		if some = report.Cold; !some {
			break
		}
	}
	return some
}

// expectCopies takes the replicas that stopped at the same entry to be in sync. The witness then waits for them from
// the first entry on, and so do the answers to publishes.
func (w *waker) expectCopies(p catalog.Placement, run *running, note cold.Note) {
	if !note.Cold || !run.reportsCopies() {
		return
	}
	level := 0
	for _, r := range p.Replicas {
		got, ok := w.roster.Reported(r.HostID, p.Shard)
		if ok && r.ID != run.id && isFullVoter(r) && got.Replica == uint64(r.ID) && w.roster.Reachable(r.HostID) &&
			fleetview.CompareLogs(got, note.ShardReport) >= 0 {
			level++
			w.copies.report(r.HostID, peer.CopyReport{
				Shard: p.Shard, Replica: got.Replica, Durable: note.LastIndex, Term: note.LastTerm, Applied: note.Applied,
			}, note.Term, note.Applied)
		}
	}
	w.copies.expect(p.Shard, level)
}

// needsLeader says whether the engine drops a message at a replica that knows no leader.
func needsLeader(m *raftpb.Message) bool {
	return m.Type == raftpb.Propose || m.Type == raftpb.ReadIndex
}

// release delivers the held messages in order, and returns them. Those that need a leader stay unless all is set.
func (w *waker) release(k *wake, all bool) (delivered []raftpb.MessageBatch) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.held = slices.DeleteFunc(k.held, func(batch raftpb.MessageBatch) bool {
		if !all && needsLeader(&batch.Requests[0]) {
			return false
		}
		delivered = append(delivered, batch)
		if w.engine.gate.enter() {
			defer w.engine.gate.leave()
			batch.Requests = slices.Clone(batch.Requests)
			w.deliver(batch)
		}
		return true
	})
	k.passing, k.leads = true, all
	return delivered
}

// messages holds the messages for cold replicas, and wakes those.
func (w *waker) messages(next raftio.MessageHandler) raftio.MessageHandler {
	w.deliver = next
	return func(batch raftpb.MessageBatch) {
		if w.notes.on() {
			kept := batch.Requests[:0]
			for i := range batch.Requests {
				if w.passes(&batch, &batch.Requests[i]) {
					kept = append(kept, batch.Requests[i])
				}
			}
			batch.Requests = kept
		}
		next(batch)
	}
}

// passes says whether the engine gets a message now.
func (w *waker) passes(batch *raftpb.MessageBatch, m *raftpb.Message) bool {
	if m.ShardID <= catalog.ShardID {
		return true
	}
	k := w.underWay(m.ShardID)
	if k == nil {
		if v, runs := w.engine.replicas.Load(m.ShardID); runs && w.keepsRunning(v.(*running), m) {
			return true
		}
		if !w.wakesFor(m) {
			return false
		}
		if k, _ = w.begin(m.ShardID, byMessage); k == nil {
			return false
		}
	}
	k.needed.Notify()
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.leads || k.passing && !needsLeader(m) {
		return true
	}
	if len(k.held) < heldMessages {
		one := *batch
		one.Requests = []raftpb.Message{*m}
		k.held = append(k.held, one)
	}
	return false
}

func (w *waker) keepsRunning(run *running, m *raftpb.Message) bool {
	if asksForVote(m) || needsLeader(m) {
		return run.idle.touch(w.tasks.Uptime())
	}
	return run.idle.touched.Load() != stopping
}

// wakesFor says whether a message starts a replica. The late messages of the term in which the shard stopped do not.
func (w *waker) wakesFor(m *raftpb.Message) bool {
	_, r, ok := w.notes.own(m.ShardID)
	note, known := w.notes.Get(m.ShardID)
	switch {
	case !ok || uint64(r.ID) != m.To || known && !note.Cold:
		return false
	case m.Type == raftpb.Heartbeat || m.Type == raftpb.Replicate:
		return m.Term > note.Term
	}
	return asksForVote(m) || needsLeader(m)
}
