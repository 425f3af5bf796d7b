package swarm

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/tierq/tierq/internal/ctxtime"
)

// AuditOptions are per process.
type AuditOptions struct {
	Host   Host
	Schema Schema
	// Cold is nil if no replica ever goes cold.
	Cold ColdHost
	// Self is this host's id. A replica is compared soon after its host's Version has changed.
	Self    uint64
	Version string
	// Dir holds what the host remembers of its checks. It is made when needed.
	Dir string

	// Interval is the longest time from a shard's first change to its next round. Defaults to a day.
	Interval time.Duration
	// ScrubInterval is how often a replica is read from the medium. Defaults to 7 days.
	ScrubInterval time.Duration
	// SnapshotHold bounds the life of a snapshot, which pins files. Defaults to 10 minutes.
	SnapshotHold time.Duration
	// ReadBytesPerSecond bounds all reads of the Auditor together. Defaults to 32 MiB.
	ReadBytesPerSecond int64
	// InMemory says that a state can change without an entry. It is then compared in each Interval, at a new
	// checkpoint.
	InMemory bool
	// ManualHeal keeps every round from granting a heal to a replica of this host.
	ManualHeal bool

	// The hooks must be set. OnRound hears of each round that this host has run; afterAlarm says that no round was
	// equal since the last alarm. A comparison of cold replicas comes as Round 0. OnScrub hears how a scrub ended, and
	// OnError of a file that was not read or written.
	OnRound func(r Report, afterAlarm bool)
	OnScrub func(shard uint64, err error)
	OnError func(error)
}

// EnsureDefaults fills zero values.
func (o *AuditOptions) EnsureDefaults() {
	o.Interval = cmp.Or(o.Interval, 24*time.Hour)
	o.ScrubInterval = cmp.Or(o.ScrubInterval, 7*24*time.Hour)
	o.SnapshotHold = cmp.Or(o.SnapshotHold, 10*time.Minute)
	o.ReadBytesPerSecond = cmp.Or(o.ReadBytesPerSecond, 32<<20)
}

// Auditor runs anti-entropy on one full host (DESIGN.md). It digests the host's checkpoints, compares the replicas of
// the shards that the host leads, and scrubs the host's replicas. Safe for concurrent use.
//
// A host runs one scheduled round and two rounds on demand. A round on demand tries up to three checkpoints.
//
// A digest takes 40 bytes of memory for each bucket of messages.
type Auditor struct {
	opts    AuditOptions
	host    Host
	pacer   *pacer
	prover  *prover
	records *records
	rounds  *rounds
	tasks   *tasks
	// repairing is full while a block is being repaired.
	repairing chan struct{}
}

// NewAuditor reads the records in Dir. The Auditor takes news of replicas at once, and schedules work after Start.
func NewAuditor(opts AuditOptions) *Auditor {
	opts.EnsureDefaults()
	a := &Auditor{opts: opts, host: opts.Host, pacer: newPacer(opts.ReadBytesPerSecond), tasks: newTasks()}
	a.repairing = make(chan struct{}, 1)
	a.prover = &prover{a: a, proofs: map[uint64]*proof{}}
	a.records = loadRecords(opts.Dir, opts.OnError)
	a.rounds = newRounds(a)
	return a
}

// Start begins the background work.
func (a *Auditor) Start() {
	a.tasks.start(a.proveFetched)
	tick := min(5*time.Second, a.soon()/2, a.opts.ScrubInterval/4)
	ask, scrub := asker{a, map[uint64]time.Time{}}, scrubber{a, map[uint64]time.Time{}}
	works := []func(context.Context){ask.keepUp, a.runDueRounds, scrub.runDue}
	if a.opts.Cold != nil {
		comparer, scrubber := coldComparer{a, map[uint64]retry{}}, &coldScrubber{Auditor: a}
		works = append(works, comparer.runWanted, a.newSweep("compared", a.opts.Interval, comparer.visit).advance,
			scrubber.runSuspects, a.newSweep("scrubbed", a.opts.ScrubInterval, scrubber.visit).advance)
	}
	for _, work := range works {
		a.tasks.start(func(ctx context.Context) {
			for ctxtime.Sleep(ctx, tick) == nil {
				work(ctx)
			}
		})
	}
}

// Close ends all work and closes every snapshot. It may be called more than once.
func (a *Auditor) Close() {
	a.tasks.close()
	a.records.saveAll()
}

// Started tells of a replica that has opened its state. Like Stopped, Installed and Checkpointed, it does not block.
func (a *Auditor) Started(shard, replica, applied uint64) {
	a.records.start(shard, replica, func(r *record) {
		if applied == 0 {
			r.Version = a.opts.Version
		} else { // an unknown version has written the state
			r.Wanted = true
		}
	})
}

// Stopped tells of a replica that no longer runs.
func (a *Auditor) Stopped(shard uint64) { a.prover.drop(shard) }

// Repairing tells that a block with keys of the shards is about to be repaired. What rounds have read of the shards
// proves nothing then. Later reads wait until done is called, because they would still meet the damage.
func (a *Auditor) Repairing(shards []uint64) (done func()) {
	a.repairing <- struct{}{}
	for _, shard := range shards {
		a.prover.drop(shard)
	}
	return func() { <-a.repairing }
}

// Installed tells of a replica that has taken another replica's whole state.
func (a *Auditor) Installed(shard uint64) {
	a.prover.drop(shard)
	a.records.change(shard, func(r *record) { r.Copy, r.Wanted, r.Flawed, r.Healed = true, true, false, r.Heal.At })
	a.tasks.start(func(context.Context) { a.records.save(shard) })
}

// Checkpointed takes the state right after a checkpoint entry, and closes it.
func (a *Auditor) Checkpointed(shard, index uint64, s Snapshot) { a.prover.admit(shard, index, 0, s) }

// History returns what is known of the host's replica of a shard; false if none runs or is cold.
func (a *Auditor) History(shard uint64) (History, bool) {
	own, ok := a.host.Replica(shard)
	r := a.records.get(shard)
	return History{Last: r.Last, Compared: r.Compared, Scrubbed: r.Scrubbed, Overdue: a.overdue(r),
		Flawed: r.Flawed && !own.Quarantined}, ok || a.isCold(shard)
}

// Troubled reports whether History can call the host's replica of a shard overdue or flawed. It does not look at the
// replica, so it is much cheaper.
func (a *Auditor) Troubled(shard uint64) bool {
	r := a.records.get(shard)
	return r.Flawed || a.overdue(r)
}

func (a *Auditor) overdue(r record) bool {
	return !r.Needed.IsZero() && time.Since(r.Needed) > overdueIntervals*a.opts.Interval
}

// AuditStats are a host's numbers for metrics.
type AuditStats struct {
	// ReadBytes counts all reads, and Snapshots the open snapshots of rounds.
	ReadBytes uint64
	Snapshots int
	// Overdue and Flawed count the host's replicas with that History.
	Overdue, Flawed int
}

// Stats returns the present numbers.
func (a *Auditor) Stats() AuditStats {
	s := AuditStats{ReadBytes: a.pacer.total.Load(), Snapshots: int(a.prover.open.Load())}
	for _, shard := range a.records.shards() {
		h, ok := a.History(shard)
		if ok && h.Overdue {
			s.Overdue++
		}
		if ok && h.Flawed {
			s.Flawed++
		}
	}
	return s
}

// tasks owns the goroutines of an Auditor, and the calls that use its host.
type tasks struct {
	ctx    context.Context
	cancel context.CancelFunc
	mu     sync.Mutex // orders enter and close
	active sync.WaitGroup
}

func newTasks() *tasks {
	t := &tasks{}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	return t
}

// enter returns false after close. Otherwise the caller must call leave.
func (t *tasks) enter() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() != nil {
		return false
	}
	t.active.Add(1)
	return true
}

func (t *tasks) leave() { t.active.Done() }

// start runs f in a goroutine; false after close.
func (t *tasks) start(f func(context.Context)) bool {
	if !t.enter() {
		return false
	}
	go func() {
		defer t.leave()
		f(t.ctx)
	}()
	return true
}

func (t *tasks) close() {
	t.mu.Lock()
	t.cancel()
	t.mu.Unlock()
	t.active.Wait()
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
