package partition

import (
	"context"
	"errors"
	"time"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/home"
)

// ErrCooled is the cause of the refusal that a call gets if its partition has gone cold. The call had no effect.
var ErrCooled = errors.New("the partition has gone cold")

func cooled() *code.Error {
	return &code.Error{Code: code.Unavailable, Effect: code.EffectNone, RetryAfterMs: 1, Cause: ErrCooled,
		Text: "the partition has just gone cold: repeat the call"}
}

// Cooled refuses the calls that wait at the partition, with ErrCooled. Close follows.
func (p *Partition) Cooled() {
	p.fence.cooled.Store(true)
	p.fence.closed.Store(true)
}

// resting is a leader's word that it has no chore at an applied index before a time; 0 is never.
type resting struct {
	applied queue.Index
	due     queue.Stamp
	// lingers says that a pass or a second look is open, which a host that is short of room gives up.
	lingers bool
}

const (
	// dueSoonMs is how near a due time keeps a partition running.
	dueSoonMs = 2000
	// parkedRetryMs is when a cold partition offers its parked dead letters again.
	parkedRetryMs = 60_000
)

// noteRest follows a leader's round.
func (k *housekeeper) noteRest() {
	if k.hasChores() || k.clean.applied == 0 || !k.configured.Load() || k.balancer.busy() ||
		!k.timers.current.Load() {
		k.resting.Store(nil)
		return
	}
	r := k.clean
	if r.due != 0 && r.due <= k.raft.Stamp() { // The next round finds the chore.
		k.nextRest = time.Now()
	}
	_, stuck := k.timers.stuck(k.raft.Wall()) // Only a running leader tells the doctor of it.
	r.due, r.lingers = earlier(r.due, k.timers.nextDue()), k.sqsDelay.open() || len(k.gone) > 0 || stuck != 0
	if k.sqsDelay.open() && k.reader.Meta().Counters.Delayed > 0 {
		r.applied = 0
	}
	k.resting.Store(&r)
}

// noteClean takes an applied index at which the state had no chore.
func (k *housekeeper) noteClean(applied queue.Index) error {
	dedups, err := k.reader.DedupsEnd()
	buckets, bucketsErr := k.reader.TokenBucketsEnd()
	k.clean = resting{applied: applied, due: earlier(dedups, buckets)}
	if k.again != 0 {
		k.clean.due = earlier(k.clean.due, k.again+k.expiryLag())
	}
	return errors.Join(err, bucketsErr)
}

// earlier returns the earlier of two times, of which 0 is never.
func earlier(a, b queue.Stamp) queue.Stamp {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// MayCool implements host.Config.MayCool. Receives that wait do not keep a partition running.
//
// A lease or pending housekeeping keeps the partition running. So does a parked dead letter or a waiting single active
// consumer, unless pressed is set, as it is once the host runs three quarters of cold.max_running.
func (p *Partition) MayCool(applied queue.Index, pressed bool) (due queue.Stamp, ok bool) {
	if !p.keeper.Idle() || !p.batcher.empty() || p.held.Load() > 0 {
		return 0, false
	}
	if !pressed && (p.Pacing() || p.waitsAhead()) {
		return 0, false
	}
	now, waiting := p.raft.Stamp(), p.keeper.Presences()
	for _, g := range p.reader.Groups() {
		// The active consumer has its place only in the home's memory.
		place := g.Config.SingleActiveConsumer && waiting[g.ID].Waiters > 0
		if g.Counters.Leased > 0 || (place || g.Exports > 0) && !pressed {
			return 0, false
		}
		if g.Exports > 0 {
			due = now + parkedRetryMs
		}
	}
	if !p.leads() {
		return 0, true
	}
	r := p.resting.Load()
	if r == nil || r.applied != applied || r.lingers && !pressed || r.due != 0 && r.due < now+dueSoonMs {
		return 0, false
	}
	return earlier(due, r.due), true
}

// ColdOptions are what a cold partition is read with.
type ColdOptions struct {
	Shard, Host uint64
	Self        queue.ReplicaID
	State       State
	Raft        *host.RaftHost
	Fleet       Fleet
	Lobby       *Lobby
	Siblings    Siblings
	// Barrier is the outcome of the read barrier that came before.
	Barrier error
}

// Cold returns a Partition that only reads the state of a cold replica. It has no home and proposes nothing, needs no
// Close, and must not outlive the state. Its lists, figures and accounts work.
func Cold(o ColdOptions) *Partition {
	p := &Partition{
		shard: o.Shard, self: o.Self, host: o.Host, reader: o.State, fleet: o.Fleet, lobby: o.Lobby,
		boot: o.Raft.Clock().Boot, siblings: o.Siblings,
	}
	p.raft = coldRaft{hostRaft{h: o.Raft, shard: o.Shard}, o.Barrier}
	return p
}

// coldRaft wakes nothing.
type coldRaft struct {
	hostRaft
	barrier error
}

func (r coldRaft) ReadIndex(context.Context) error { return r.barrier }

// IsCold says whether the Partition comes from Cold.
func (p *Partition) IsCold() bool { return p.keeper == nil }

func (p *Partition) homeView(group queue.GroupID) queue.HomeView {
	if p.IsCold() {
		return home.ViewWithoutHome(p.reader.Meta().Options)
	}
	return p.keeper.View(group)
}

// Vigil is how a receive waits at a cold partition.
type Vigil struct {
	Group queue.GroupInfo
	// For is the time after which a message may be ready; 0: never.
	For time.Duration
	// Refusal is the answer at the end of the wait; nil: an empty list.
	Refusal error

	atHome bool // this replica is the group's home
}

// Vigil judges a receive at a cold partition. It returns nil and no error if only a running partition can answer.
func (p *Partition) Vigil(r api.Receive) (*Vigil, error) {
	g, ok := p.reader.GroupByName(r.Group)
	now := p.raft.Stamp()
	if !ok || now == 0 || r.MinIndex > p.reader.Meta().Applied || g.Config.SingleActiveConsumer && r.Consumer == "" {
		return nil, nil
	}
	// A home that is away is replaced only when a message is ready. The loss of a host would otherwise wake all its
	// consumers' partitions at once.
	if host, ok := p.hostOf(g.Home); g.Home != p.self && ok && p.fleet.Serves(host, p.shard) {
		return nil, p.withHome(r.Group, code.New(code.NotOwner, ""))
	}
	v := &Vigil{Group: g, atHome: g.Home == p.self}
	if options, _ := p.fleet.Options(p.shard); g.Config.Paused || options.Paused {
		v.Refusal = code.New(code.GroupPaused, "group %q or its queue is paused: resume it", g.Name)
		return v, nil
	}
	view := p.homeView(g.ID)
	count, err := p.reader.Count(g.ID, now, &view)
	if err != nil || count.Ready > 0 || count.Estimated {
		return nil, nil
	}
	if count.Until != queue.MaxStamp {
		v.For = time.Duration(min(max(count.Until, now+1)-now, queue.Hour)) * time.Millisecond
	}
	return v, nil
}

// Pacing says whether a home here has a spent rate or a hold that is only in its memory.
func (p *Partition) Pacing() bool { return p.keeper.Pacing() }
