// Package partition serves one full replica on this host: publishes, receives and settles, groups, dead letters, and
// the housekeeping of a shard that this host leads.
//
// A Partition knows no queue by name and forwards nothing. Its caller looks it up first. A call that another host must
// answer returns an *api.ElsewhereError, and has had no effect. A Partition serves from Open until Close; a replica
// that is withheld and then released gets a new Partition.
package partition

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/internal/assign"
	"github.com/tierq/tierq/node/internal/coalesce"
	"github.com/tierq/tierq/node/outbox"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/home"
)

// State is what a partition reads of its replica; *queue.QueueStateMachine is one.
type State interface {
	queue.Reader
	outbox.State
	LookupPublish(p queue.Producer, seq queue.Seq) (queue.PublishLookup, error)
	Browse(from queue.Address, limit, maxBytes int) ([]queue.StoredMessage, queue.Address, error)
	Search(s queue.Search) (queue.Found, error)
	Job(a queue.Address, now queue.Stamp) (queue.Job, error)
	HistoryBytes() uint64
	CountLoss(q queue.LossQuery) (*queue.LossCount, error)
	Readiness(id queue.GroupID, now queue.Stamp, home *queue.HomeView) (queue.Readiness, error)
	Filtered(id queue.GroupID, a queue.Address) (bool, error)
	Listed(id queue.GroupID, addresses []queue.Address) ([]queue.Deliverable, error)
	Schedule(name string) (queue.Schedule, bool, error)
	Schedules(after string, limit int) ([]queue.Schedule, error)
	PendingRun(of *queue.Schedule) (queue.PendingRun, error)
	Oldest(id queue.GroupID, now queue.Stamp) (queue.Address, queue.Stamp, bool, error)
	Count(id queue.GroupID, now queue.Stamp, home *queue.HomeView) (queue.Count, error)
	OldestStored(now queue.Stamp) (queue.Address, queue.Stamp, bool, error)
	Head(a queue.Address) (queue.MessageHead, bool, error)
	OfKey(id queue.GroupID, key []byte, from queue.Address, limit int) ([]queue.Deliverable, queue.Address, error)
	Chores(now queue.Stamp, from queue.Address) (queue.Chores, error)
	Outboxes(after queue.Producer, limit int) ([]queue.Producer, error)
	DedupsCounted() bool
	CountDedups(canceled func() error) error
	Overdue(now queue.Stamp) (bool, error)
	DedupsEnd() (queue.Stamp, error)
	TokenBucketsEnd() (queue.Stamp, error)
	Freeze() *queue.Frozen
	Importing() (queue.ImportProgress, bool)
}

// Fleet is what a partition needs to know of the other hosts. The methods of fleet.Member describe each answer.
type Fleet interface {
	View() *catalog.View
	Changed() <-chan struct{}
	Refresh(ctx context.Context) error
	Options(shard uint64) (queue.QueueOptions, bool)
	Placement(shard uint64) catalog.Placement
	Turns(shard uint64, mayLead func(catalog.Replica) bool) []catalog.Replica
	FullReplicas(shard uint64) []Replica
	Alive(host uint64) bool
	Works(host uint64) bool
	Slow(host uint64) bool
	Ended(host uint64) bool
	Follows(host, shard uint64) bool
	Fitness(host, shard uint64) assign.Fitness
	Unconfirmed(shard uint64) error
	NoQuorum(shard uint64) *code.Error
	SilentHosts(shard uint64, witnesses bool) string
	Serves(host, shard uint64) bool
	Settled(shard uint64, id queue.ReplicaID) bool
	Withholds(host, shard uint64) bool
	HandsOn(host, shard uint64) bool
	Behind(shard uint64, level uint32) (older, unheard uint64)
	Gone(ctx context.Context, shard uint64, groups []queue.GroupID) []queue.GroupID
	Elsewhere(host uint64, cause *code.Error) error
	Divergent(shard uint64) *code.Error
	WhyClosed(shard uint64) *code.Error
}

// Replica is a full replica and its host.
type Replica struct {
	Replica queue.ReplicaID
	Host    uint64
}

// proposeTimeout bounds one proposal: after it the outcome is unknown.
const proposeTimeout = 5 * time.Second

// Partition serves one full replica on this host: a batcher for publishes, a keeper for the groups whose home is here,
// and a housekeeper that acts while this host leads the shard. Safe for concurrent use.
type Partition struct {
	shard   uint64
	self    queue.ReplicaID
	host    uint64
	reader  State
	raft    raft
	fence   fence
	fleet   Fleet
	keeper  *home.Keeper // nil in a cold partition
	lobby   *Lobby       // only in a cold partition
	receipt *home.Receipts
	batcher *batcher
	outbox  *outbox.Outbox
	quotas  Quotas
	pace    *Pace
	boot    func() time.Duration
	metrics *Metrics
	log     *zap.Logger

	asleep     func(shard uint64) bool
	siblings   Siblings
	replicas   Replicas
	candidates *candidates
	gate       consumerGate
	leases     leaseWatch
	suspended  suspensions
	stops      func(host uint64) bool
	uncounted  firstInTerm  // when a strict publish first found too few copies
	held       atomic.Int64 // bytes of publishes that wait for a leader
	leaderless atomic.Int64 // by boot, ns: when a publish first found no leader since one was heard of; 0: there is one
	leadership leadership
	counts     counts
	timers     timers
	review     scheduleReview
	level      *quorumLevel
	loss       quorumLoss
	probing    atomic.Bool   // a barrier is on its way
	quorum     atomic.Uint32 // as it was last told in the log
	configured atomic.Bool   // the shard's options are the catalog's
	resting    atomic.Pointer[resting]
	woken      atomic.Bool // cold shards stop, and the replica has had no leader yet
	unjudged   atomic.Bool // or no quorum state
	wake       chan struct{}
	groups     atomic.Bool   // groups changed since the housekeeper looked
	moved      atomic.Bool   // something was applied since the housekeeper looked
	tick       time.Duration // how often the housekeeper looks
	purging    chan struct{} // one place: purges that count run one after the other
	stop       context.CancelFunc
	done       sync.WaitGroup
}

// Options are what a partition is opened with. Only ManyShards, Stops and Beat may be left out.
type Options struct {
	Shard, Host uint64
	Self        queue.ReplicaID
	State       State
	Raft        *host.RaftHost
	Fleet       Fleet
	Quotas      Quotas
	Targets     outbox.Targets
	Siblings    Siblings
	Replicas    Replicas
	// LeaderFor returns the replica that should lead a queue of one partition; 0: whoever does.
	LeaderFor  func(shard uint64) queue.ReplicaID
	ManyShards bool                   // the housekeeper looks less often
	Stops      func(host uint64) bool // says whether another host has announced its stop
	Beat       *coalesce.Beat
	Pace       *Pace
	Metrics    *Metrics
	Logger     *zap.Logger
}

// Open takes a started replica into service.
func Open(o Options) (*Partition, error) {
	p := &Partition{
		shard: o.Shard, self: o.Self, host: o.Host, reader: o.State, fleet: o.Fleet, quotas: o.Quotas,
		pace: o.Pace, boot: o.Raft.Clock().Boot, tick: housekeepTick, metrics: o.Metrics,
		log: o.Logger.With(zap.Uint64("shard", o.Shard)), wake: make(chan struct{}, 1), purging: make(chan struct{}, 1),
	}
	if o.ManyShards {
		p.tick = housekeepTickMany
	}
	p.asleep, p.stops, p.siblings, p.replicas = o.Raft.Asleep, o.Stops, o.Siblings, o.Replicas
	p.woken.Store(o.Raft.Cold().On())
	p.unjudged.Store(p.woken.Load())
	p.fence.refusal = func() *code.Error {
		if p.fence.cooled.Load() {
			return cooled()
		}
		return o.Fleet.Divergent(o.Shard)
	}
	p.level = watchLevel(o.Raft, o.Shard, o.State)
	p.level.busy, p.level.noQuorum = o.Raft.Busy, func() bool { return p.fleet.NoQuorum(p.shard) != nil }
	p.raft = hostRaft{o.Raft, o.Shard, p.level, &p.fence, &p.loss}
	p.candidates = &candidates{
		shard: o.Shard, self: o.Self, fleet: o.Fleet, raft: p.raft, reader: o.State, stops: o.Stops,
		leaderFor: o.LeaderFor,
	}
	if o.State.Meta().Applied == 0 {
		p.candidates.expectUntil = time.Now().Add(2 * reportsAge)
	}
	key := o.Raft.Catalog().MACKey()
	k, err := home.NewKeeper(home.Options{
		Shard: o.Shard, Self: o.Self, Reader: o.State, Propose: p.proposeForHome,
		ReadIndex: p.leases.timed(p.raft.ReadIndex),
		Stamp:     p.raft.Stamp, Boot: o.Raft.Clock().LeaseClock(), Rested: o.Raft.Cold().Rested(o.Shard),
		ReceiptKey: key[:], ProposeTimeout: proposeTimeout, Logger: p.log,
		Account: func() *home.Account { return o.Quotas.Leases(o.Shard) }, UntilBeat: o.Beat.UntilBar,
		Siblings: o.Siblings,
		Busy:     o.Raft.Busy,
		QueuePaused: func() bool { // A cold shard gets the catalog's options only after it has woken.
			options, _ := o.Fleet.Options(o.Shard)
			return options.Paused
		},
		OnEvicted:    o.Metrics.evicted.Inc,
		OnReadFailed: func(err error) { o.Raft.ReadFailed(o.Shard, err) },
	})
	if err != nil {
		return nil, err
	}
	p.keeper, p.receipt = k, home.NewReceipts(key[:])
	p.batcher = newBatcher(p.raft.ProposeAsync, p.shardTime, proposeTimeout, o.Metrics)
	p.batcher.follow(o.Beat)
	p.batcher.mayPropose = p.mayPropose
	p.level.whileLate(p.answerWaiting)
	p.outbox = outbox.New(outbox.Options{
		Shard: o.Shard, Self: o.Self, State: o.State, Targets: o.Targets, Propose: p.proposeForHome,
		ReadIndex: p.raft.ReadIndex, Stamp: p.raft.Stamp, Now: p.boot, Logger: p.log,
		Exported: o.Metrics.countExports, OnParked: o.Metrics.parked.Inc, Redrive: p.redriveWaiting,
	})
	p.groups.Store(true)
	p.moved.Store(true)
	ctx, cancel := context.WithCancel(context.Background())
	p.stop = cancel
	p.done.Go(func() { p.housekeep(ctx) })
	return p, nil
}

// Close stops the partition; homes that have not been released before are left to be replaced.
func (p *Partition) Close(ctx context.Context) error {
	p.stop()
	why := p.fleet.WhyClosed(p.shard)
	if p.fence.isClosed() {
		why = code.New(code.NotOwner, "") // withHome says where to go
	}
	p.batcher.Close()
	p.outbox.Close()
	err := p.keeper.CloseWith(ctx, why)
	p.done.Wait()
	return err
}

// Shard is the partition's shard.
func (p *Partition) Shard() uint64 { return p.shard }

// Self is the id of this host's replica.
func (p *Partition) Self() queue.ReplicaID { return p.self }

// State is the replica as far as it has applied.
func (p *Partition) State() queue.Reader { return p.reader }

// Barrier returns once the replica has applied everything that was acknowledged before the call.
func (p *Partition) Barrier(ctx context.Context) error { return p.raft.ReadIndex(ctx) }

// freshenTimeout bounds a read barrier that the answer does not depend on.
const freshenTimeout = time.Second

// Briefly bounds a read barrier by that, and by half of the time that is left for the answer: one partition without a leader must
// not cost the caller those of all.
func Briefly(ctx context.Context) (context.Context, context.CancelFunc) {
	wait := freshenTimeout
	if end, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(end)/2)
	}
	return context.WithTimeout(ctx, wait)
}

// Freshen is a read barrier if there is a leader to give one.
func (p *Partition) Freshen(ctx context.Context) {
	ctx, cancel := Briefly(ctx)
	defer cancel()
	_ = p.raft.ReadIndex(ctx)
}

// readFault hides a failed read of the state from the caller; it is in the log of whoever met it. A read also fails
// if the replica was withheld meanwhile.
func (p *Partition) readFault(err error) error {
	if err == nil {
		return p.fence.or(nil)
	}
	return &code.Error{Code: code.Internal, Effect: code.EffectNone, Cause: err, Text: "the state cannot be read: see the host's log"}
}

// Operation returns a random operation id where the caller gave none.
func Operation(id uint64) uint64 {
	for id == 0 {
		id = rand.Uint64()
	}
	return id
}

// propose encodes and commits one command.
func (p *Partition) propose(ctx context.Context, cmd queue.Command) (queue.Result, error) {
	raw, err := queue.EncodeCommand(nil, cmd)
	if err != nil {
		return queue.Result{}, code.New(code.Internal, "%v", err)
	}
	return p.raft.Propose(ctx, raw)
}

// proposeForHome is propose for a home, which proposes what it has decided again until apply answers: it does not wait for a
// leader that is no more.
func (p *Partition) proposeForHome(ctx context.Context, cmd queue.Command) (queue.Result, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(p.leadership.current(), cancel)()
	return p.propose(ctx, cmd)
}

// proposed turns a result's refusal into an error.
func (p *Partition) proposed(ctx context.Context, cmd queue.Command) (queue.Result, error) {
	if err := queue.Validate(cmd); err != nil {
		return queue.Result{}, err
	}
	res, err := p.propose(ctx, cmd)
	if err != nil {
		return res, err
	}
	return res, Refusal(res)
}

// Refusal turns the code of a result into an error.
func Refusal(res queue.Result) error {
	switch res.Code {
	case code.OK:
		return nil
	case code.Unknown:
		return code.Maybe(code.QuorumLost, nil, "the outcome is unknown: look, then repeat")
	}
	return &code.Error{Code: res.Code, Effect: code.EffectNone}
}

// Applied is called in the apply goroutine: it must not block.
func (p *Partition) Applied(a queue.Applied) {
	p.keeper.Applied(a)
	p.outbox.Applied(a)
	if len(a.Groups) > 0 {
		p.groups.Store(true)
	}
	if a.Schedules {
		p.schedulesChanged()
	}
	p.moved.Store(true)
}

// Reload makes the partition forget what it knows of its replica's state.
func (p *Partition) Reload() {
	p.keeper.Installed()
	p.outbox.Installed()
	p.schedulesChanged()
	p.groups.Store(true)
}

// Nudge wakes the housekeeper, and what waits for other queues: a leader or the catalog has changed.
func (p *Partition) Nudge() {
	p.outbox.Nudge()
	p.Wake()
}

// Wake makes the housekeeper look now. It does not block.
func (p *Partition) Wake() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// CatalogChanged takes up a new catalog; was may be nil.
func (p *Partition) CatalogChanged(was, now *catalog.View) {
	if concerns(was, now, p.shard) {
		p.Nudge()
	}
}

// QueuesChanged says that a queue which the outbox looks for may be there now.
func (p *Partition) QueuesChanged() { p.outbox.Nudge() }

// concerns says whether a shard has other options, labels or replicas in now than in was, which may be nil.
func concerns(was, now *catalog.View, shard uint64) bool {
	if was == nil {
		return true
	}
	had, hadAny := was.OptionsOf(shard)
	has, hasAny := now.OptionsOf(shard)
	before, _ := was.Placement(shard)
	after, _ := now.Placement(shard)
	old, _ := was.QueueOfShard(shard)
	if q, _ := now.QueueOfShard(shard); q.LabelsVersion != old.LabelsVersion {
		return true
	}
	return had != has || hadAny != hasAny || before.Deleted != after.Deleted || !slices.Equal(before.Replicas, after.Replicas)
}

// configure brings the shard's options to the catalog's. Proposing them twice does no harm: a change names the version
// that it was decided on.
func (p *Partition) configure(ctx context.Context) error {
	if err := p.raiseLevel(ctx); err != nil {
		return err
	}
	want, ok := p.fleet.Options(p.shard)
	fresh := false
	for range 4 {
		if !ok {
			return code.New(code.UnknownQueue, "")
		}
		have := p.reader.Meta().Options
		if have.Version > 0 && sameOptions(have, want) {
			p.configured.Store(true)
			return nil
		}
		if !fresh {
			// The local view may be older than what the shard has: only the catalog itself may change it.
			if err := p.fleet.Refresh(ctx); err != nil {
				return err
			}
			fresh = true
			want, ok = p.fleet.Options(p.shard)
			continue
		}
		if err := p.needLevel(ctx, want.Level(), "the queue's options"); err != nil {
			return err
		}
		next := want
		next.Version = have.Version
		_, err := p.proposed(ctx, &queue.Retention{Stamp: p.raft.Stamp(), Options: &next})
		if err != nil && !code.Is(err, code.MutationFenced) {
			return err
		}
	}
	return code.New(code.Unavailable, "the queue's options are being changed: repeat after a pause")
}

// AwaitOptions waits until the replica has applied a queue's options, or is withheld, or ctx ends.
func (p *Partition) AwaitOptions(ctx context.Context, o queue.QueueOptions) {
	ticker := time.NewTicker(10 * time.Millisecond)
	defer ticker.Stop()
	for !p.fence.isClosed() {
		have := p.reader.Meta().Options
		if o.Partition = have.Partition; sameOptions(have, o) {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// sameOptions compares what both sides decide; versions count separately.
func sameOptions(a, b queue.QueueOptions) bool {
	a.Version, b.Version = 0, 0
	return a == b
}
