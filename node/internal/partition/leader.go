package partition

import (
	"context"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// leads says whether this host leads the shard now, as far as it knows.
func (p *Partition) leads() bool {
	r, _, _, ok := p.raft.Leader()
	return ok && r == p.self
}

// MustLead returns nil if this host leads the shard. Otherwise the refusal names the leader's host, if one is known.
func (p *Partition) MustLead() error {
	switch leader, host, _, ok := p.raft.Leader(); {
	case !ok:
		return &code.Error{Code: code.NoLeader, Effect: code.EffectNone, RetryAfterMs: 200}
	case leader != p.self:
		return p.fleet.Elsewhere(host, &code.Error{Code: code.StaleLeader, Effect: code.EffectNone, RetryAfterMs: 50})
	}
	return nil
}

// LeaderChanged takes up the shard's leader, 0 if there is none. It does not block. Call it once at a time.
func (p *Partition) LeaderChanged(leader queue.ReplicaID, term uint64) {
	if leader != 0 {
		if p.leadership.elected(term) {
			p.level.elected()
			go p.batcher.leaderChanged() // It proposes and answers, which must not run under the caller's locks.
			if woken := p.woken.Swap(false); leader == p.self && !woken {
				p.log.Info("this host leads", event.Is("leader"), zap.Uint64("term", term))
			}
		}
		p.heardOfLeader()
		p.keeper.LeaderKnown()
	}
	p.level.leader(leader != 0, p.boot())
	p.Nudge()
}

// leadership tells when a shard gets another leader. What was proposed through the former one may never be answered: the engine
// forwards a proposal once, and a leader that is replaced, or dies, or hands over, drops it silently. Who may propose the same
// bytes again need not wait for the deadline to learn that. The zero value is ready to use.
type leadership struct {
	mu   sync.Mutex
	term uint64
	ctx  context.Context // ends with the present leader
	end  context.CancelFunc
}

// current returns a context that ends when another leader is known.
func (l *leadership) current() context.Context {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.currentLocked()
}

// of is current for a term that the engine has named. The news of that very term must not end the context, so the
// context of a term that is still to be told never ends.
func (l *leadership) of(term uint64) context.Context {
	l.mu.Lock()
	defer l.mu.Unlock()
	if term > l.term {
		return context.Background()
	}
	return l.currentLocked()
}

func (l *leadership) currentLocked() context.Context {
	if l.ctx == nil {
		l.ctx, l.end = context.WithCancel(context.Background())
	}
	return l.ctx
}

// elected notes that a leader is known, of a term, and says whether that is news.
func (l *leadership) elected(term uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if term <= l.term {
		return false
	}
	l.term = term
	l.currentLocked()
	l.end()
	l.ctx = nil
	return true
}

// The partitions of a queue share its hosts: each has a full replica whose turn it is to lead, by partition number. Elections
// know nothing of that, so a leader hands over once things are calm. Queues of one partition are handed over from a host that leads at least two
// shards more than another one that could.
const (
	// balanceAfter is how long a host leads before it hands over: a fleet that has just lost a host, or got it back, is left alone.
	balanceAfter = 3 * time.Second
	// balanceEvery bounds how often one shard tries. Every failure doubles it, up to balanceRest: publishes are held while
	// a leader hands over, so that a target that cannot take over must not be asked for ever.
	balanceEvery = 30 * time.Second
	balanceRest  = 10 * time.Minute
	// levelFor is how long the target must have been seen to be level, looked at every levelLook: it has at most balanceLag
	// entries less than this host.
	levelFor   = 3 * time.Second
	levelLook  = time.Second
	balanceLag = 1024
)

// balance is what a leader remembers about handing over.
type balance struct {
	since  time.Time // when it was first seen to lead
	next   time.Time
	pause  time.Duration // after the last failure; 0: none
	level  time.Time     // since when to is seen to be level; zero: it is not
	to     queue.ReplicaID
	result chan error // of the attempt that is under way; nil: none is
}

// handOver hands the shard's leadership to the replica whose turn it is. It does not wait for that.
func (k *housekeeper) handOver(ctx context.Context, now time.Time) {
	b := &k.balance
	if b.since.IsZero() {
		b.since = now
	}
	if b.result != nil {
		k.handedOver(now)
		return
	}
	if now.Sub(b.since) < balanceAfter || now.Before(b.next) {
		return
	}
	switch to := k.turn(); {
	case to == 0 || to == k.self || k.raft.InSync() < 2:
		b.level, b.next = time.Time{}, now.Add(balanceEvery)
	case !k.level(to):
		b.level, b.next = time.Time{}, now.Add(levelLook)
	case b.level.IsZero() || b.to != to:
		b.level, b.to, b.next = now, to, now.Add(levelLook)
	case now.Sub(b.level) < levelFor:
		b.next = now.Add(levelLook)
	default:
		k.beginHandOver(ctx)
	}
}

// follow forgets what is only true of a leader.
func (k *housekeeper) follow(now time.Time) {
	if k.balance.result != nil {
		k.handedOver(now)
	}
	k.balance = balance{to: k.balance.to, result: k.balance.result, pause: k.balance.pause}
}

// level says whether a replica would lead at once: it votes, stays, and has nearly all that this one has.
func (k *housekeeper) level(to queue.ReplicaID) bool {
	if host, _ := k.hostOf(to); k.hostStops(host) {
		return false
	}
	last, applied, ok := k.raft.Voter(to)
	return ok && min(last, applied)+balanceLag >= k.reader.Meta().Applied
}

// beginHandOver asks for the transfer beside the housekeeper, which has homes to replace. ctx ends with the partition.
func (k *housekeeper) beginHandOver(ctx context.Context) {
	to, result := k.balance.to, make(chan error, 1)
	k.balance.result = result
	k.done.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
		defer cancel()
		result <- k.raft.HandOver(ctx, to)
	})
}

// handedOver takes the outcome of an attempt when it is there.
func (k *housekeeper) handedOver(now time.Time) {
	b := &k.balance
	select {
	case err := <-b.result:
		b.result, b.level = nil, time.Time{}
		if err != nil {
			b.pause = min(max(2*b.pause, balanceEvery), balanceRest)
			b.next = now.Add(b.pause)
			k.log.Info("leadership not handed over: this host leads on", zap.Uint64("to", uint64(b.to)), zap.Duration("again_in", b.pause), zap.Error(err))
			return
		}
		b.pause, b.next = 0, now.Add(balanceEvery)
		k.log.Info("leadership handed to the host whose turn it is", event.Is("leader-moved"), zap.Uint64("to", uint64(b.to)))
	default:
	}
}

// turn is the replica that should lead this partition; 0 when that is not there, or whoever leads may go on.
func (k *housekeeper) turn() queue.ReplicaID {
	if !k.fleet.Serves(k.host, k.shard) { // its clock is refused, so nothing is published here: any other one is better
		return k.otherReplica()
	}
	// The turn changes with each step, and a hand-over fails beside a change of members.
	if _, moves := k.fleet.View().Move(k.shard); moves || k.fleet.View().Needs(k.shard, catalog.NeedLayout) {
		return 0
	}
	partitions := k.reader.Meta().Options.Partitions
	if partitions < 2 {
		return k.leaderFor(k.shard)
	}
	turns := k.fleet.Turns(k.shard, func(r catalog.Replica) bool {
		_, full := k.hostOf(r.ID)
		return full && k.fleet.Settled(k.shard, r.ID)
	})
	if len(turns) == 0 || !k.fleet.Serves(turns[0].HostID, k.shard) {
		return 0
	}
	return turns[0].ID
}
