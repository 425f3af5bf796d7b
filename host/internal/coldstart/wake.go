package coldstart

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"
	"golang.org/x/time/rate"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/cold"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/internal/tracker"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// These constants limit the wakes that clients' calls may cause on one host. The host refuses a call that would exceed
// a limit with BACKPRESSURE.
const (
	// WakesPerSecond is the most wakes that begin in a second.
	WakesPerSecond = 500
	// MaxWaitingWakes is the most wakes that wait or are under way, and MaxTenantWakes the most of one tenant.
	MaxWaitingWakes = 1024
	MaxTenantWakes  = 256
)

const (
	// wakesAtOnce bounds the wakes for calls that are under way at the same time. A wake lasts until its shard has a
	// leader, so a slow host also slows down the wakes of the other hosts.
	wakesAtOnce = 32
	// electWithin is how long a wake waits for a leader.
	electWithin = 1500 * time.Millisecond
	// electPoll is the first pause between two checks for a leader. The pause grows with the wait.
	electPoll = 500 * time.Microsecond
	// heldMessages bounds the messages that are buffered for a replica's start. Further ones are dropped, and Raft
	// sends them again.
	heldMessages = 64
	// engineReleaseTime is the time after which dragonboat has surely released a stopped replica.
	engineReleaseTime = time.Second
)

// cause is why a replica is started.
type cause int

const (
	byCall    cause = iota // a caller waits
	byMessage              // another replica has sent a Raft message
	byHost                 // the reconciler or the Scheduler has asked
)

// startTimeout bounds the start of one replica, which may have to ask the catalog.
const startTimeout = 10 * time.Second

// startWithin is how long calls wait for one replica's start. A start that takes longer points to a failing disk.
const startWithin = 3 * time.Second

// Waker starts this host's replicas, with one start at a time for each shard. For a cold shard, it also buffers the
// Raft messages during the start, and begins the election.
type Waker struct {
	*env.Env
	cfg       Config
	engine    *engine.Engine
	summaries *Summaries
	roster    *fleetview.Roster
	tracker   *tracker.Tracker

	// The owner sets StartReplica and Revisit before Open. Both are the reconciler's methods.
	StartReplica func(ctx context.Context, p catalog.Placement, r catalog.Replica) error
	Revisit      func(shard uint64)
	deliver      raftio.MessageHandler // the next handler of messages; Messages sets it

	slots     chan struct{}
	limiter   wakeLimiter // delays the release of slots
	rateLimit *rate.Limiter
	wakes     sync.Map // shard → *wake; changed under mu

	mu       sync.Mutex
	opened   bool
	starting int
	waiting  int            // the number of wakes for calls
	tenants  map[string]int // the number of wakes for calls, by tenant

	woken, refused atomic.Uint64
}

// wake is one start of a replica.
type wake struct {
	cause  cause
	tenant string
	// needed is notified if a message or the reconciler needs the replica, so that the wake does not queue behind the
	// wakes for calls (see wakesAtOnce).
	needed  task.Signal
	overdue chan struct{} // is closed when the start has taken startWithin
	started chan struct{} // is closed when the next two fields are set
	replica queue.ReplicaID
	err     error
	done    chan struct{} // is closed when the shard has a leader, or the wait for one is over

	mu   sync.Mutex
	held []raftpb.MessageBatch
	// Once the field passing is set, messages go to the engine and are no longer buffered, except for proposals and
	// reads. Once passingAll is set, those go to the engine too.
	passing, passingAll bool
}

// NewWaker returns a Waker that refuses every wake until Open.
func NewWaker(e *env.Env, o Options) *Waker {
	return &Waker{
		Env: e, cfg: o.Config, engine: o.Engine, summaries: o.Summaries, roster: o.Roster, tracker: o.Tracker,
		tenants: map[string]int{}, slots: make(chan struct{}, wakesAtOnce),
		rateLimit: rate.NewLimiter(WakesPerSecond, wakesAtOnce),
	}
}

// Counts returns how many cold replicas were woken since the host's start, and how many wakes were refused.
func (w *Waker) Counts() (woken, refused uint64) { return w.woken.Load(), w.refused.Load() }

// Waking reports whether a start of the shard's replica is under way.
func (w *Waker) Waking(shard uint64) bool { return w.underWay(shard) != nil }

// Begin starts to wake this host's cold full replica of a shard, and returns without waiting. It is for callers that
// must not block. It reports whether a wake is under way.
func (w *Waker) Begin(shard uint64) (waking bool, err error) {
	k, err := w.forCall(shard)
	return k != nil, err
}

func (w *Waker) underWay(shard uint64) *wake {
	v, _ := w.wakes.Load(shard)
	k, _ := v.(*wake)
	return k
}

// Touch reports whether a replica runs and has finished its wake. If so, the replica does not go cold for about a
// second.
func (w *Waker) Touch(shard uint64) bool {
	run, runs := w.engine.Replica(shard)
	return runs && run.Touch(w.Tasks.Uptime()) && w.underWay(shard) == nil
}

// forCall begins the wake of a cold full replica for a call. It returns nil if the replica runs, or cannot be woken
// here.
func (w *Waker) forCall(shard uint64) (*wake, error) {
	if w.Touch(shard) || !w.summaries.On() {
		return nil, nil
	}
	if k := w.underWay(shard); k != nil {
		return k, nil
	}
	p, r, ok := w.summaries.Own(shard)
	if note, known := w.summaries.Get(shard); !ok || r.Birth == catalog.BirthWitness || known && !note.Cold {
		return nil, nil // A replica that has stopped because of a failure is left to the reconciler.
	}
	if !w.roster.MayElect(p) {
		return nil, engine.NoLeader(shard, nil)
	}
	return w.begin(shard, byCall)
}

// Await starts this host's full replica of a shard if it is cold, and waits briefly for a leader. It also returns nil
// if the host has no such replica, or cannot start it. The errors are BACKPRESSURE beyond the host's limits, and
// NO_LEADER while too many hosts are down.
func (w *Waker) Await(ctx context.Context, shard uint64) error {
	k, err := w.forCall(shard)
	if k == nil {
		return err
	}
	// The wait takes at most half of the time until the deadline, so that an error still reaches the caller.
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	select {
	case <-k.done:
	case <-k.overdue: // The caller finds no replica here, and turns to another host.
	case <-w.Tasks.Context().Done():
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

// StartNow starts a replica for the reconciler, and does not wait for a leader.
//
// If a wake of the shard is already under way, StartNow waits for the result of that wake's start. That wake may belong
// to an earlier replica of the shard on this host, with another id. If it does and fails, the failure says nothing
// about the requested replica, so StartNow begins a second wake.
func (w *Waker) StartNow(ctx context.Context, shard uint64, replica queue.ReplicaID) error {
	for first := true; ; first = false {
		k, err := w.begin(shard, byHost)
		if err != nil {
			return err
		}
		k.needed.Notify()
		if err := w.Tasks.Await(ctx, k.started); err != nil {
			return err
		}
		if k.err == nil || k.replica == replica || !first {
			return k.err
		}
		if err := w.Tasks.Await(ctx, k.done); err != nil {
			return err
		}
	}
}

// begin returns the shard's wake that is under way, or starts a new one. The error is BACKPRESSURE if a limit is
// reached.
func (w *Waker) begin(shard uint64, why cause) (*wake, error) {
	q, _ := w.roster.Catalog().QueueOfShard(shard)
	w.mu.Lock()
	defer w.mu.Unlock()
	if k := w.underWay(shard); k != nil {
		return k, nil
	}
	switch running := w.engine.Count(); {
	case !w.opened:
		return nil, task.ShuttingDown()
	case why == byCall && running+w.waiting >= w.cfg.MaxRunning,
		why == byMessage && running+w.starting >= 2*w.cfg.MaxRunning:
		return nil, w.refuse("the partition is cold, and this host runs as many replicas as cold.max_running allows")
	case why == byCall && running+w.waiting >= LowMemoryRunning && w.cfg.LowMemory():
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

func (w *Waker) refuse(why string) error {
	w.refused.Add(1)
	return &code.Error{
		Code: code.Backpressure, Effect: code.EffectNone, RetryAfterMs: 500, Text: why + ": repeat after a pause",
	}
}

// Open allows wakes, and makes the host's close wait for those that are under way.
func (w *Waker) Open() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.opened = true
	w.Tasks.Go(func(ctx context.Context) {
		<-ctx.Done()
		w.mu.Lock()
		w.opened = false
		w.mu.Unlock()
		for _, k := range w.wakes.Range {
			<-k.(*wake).done
		}
	})
}

func (w *Waker) run(shard uint64, k *wake) {
	defer w.end(shard, k)
	ctx := w.Tasks.Context()
	if k.cause == byCall {
		select {
		case w.slots <- struct{}{}:
			_ = w.rateLimit.Wait(ctx)
			end := w.limiter.begin(func() { <-w.slots })
			defer func() { end(w.engine.Count()) }()
		case <-k.needed:
		case <-ctx.Done():
		}
	}
	p, _ := w.roster.Placement(shard)
	r, _ := p.OnHost(w.HostID)
	cools := w.summaries.On() && shard != catalog.ShardID
	var note cold.Note
	if cools {
		note, _ = w.summaries.Of(shard, r)
	}
	overdue := time.AfterFunc(startWithin, func() { close(k.overdue) })
	k.replica, k.err = r.ID, w.startReplica(ctx, p, r, note)
	overdue.Stop()
	close(k.started)
	run, runs := w.engine.Replica(shard)
	switch {
	case !runs && cools:
		if w.summaries.Drop(shard) { // The start has failed. The reconciler tries again, and logs the reason.
			w.Revisit(shard)
		}
	case runs && cools:
		w.woken.Add(1)
		w.elect(ctx, p, run, note, k)
	}
}

func (w *Waker) startReplica(ctx context.Context, p catalog.Placement, r catalog.Replica, note cold.Note) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if ctx.Err() != nil {
		return task.ShuttingDown()
	}
	if rested := w.summaries.Woke(p.Shard, w.Tasks.Uptime()); r.Birth == catalog.BirthWitness && note.LastIndex > 0 &&
		rested > engineReleaseTime {
		if err := w.engine.FoldWitness(p.Shard, r.ID); err != nil {
			return err
		}
	}
	for began := time.Now(); ; task.Pause(ctx, time.Millisecond) {
		err := w.StartReplica(ctx, p, r)
		if !note.Cold || !errors.Is(err, engine.ErrBusy) || ctx.Err() != nil || time.Since(began) > engineReleaseTime {
			return err
		}
	}
}

func (w *Waker) end(shard uint64, k *wake) {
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

// LowMemoryRunning is the number of running replicas up to which a host that is low on memory still wakes a replica for
// a call. That few replicas cannot be the cause of the shortage, and consumers must still be able to drain their
// backlog.
const LowMemoryRunning = 128
