package assign

import (
	"time"

	"github.com/tierq/tierq/queue"
)

// Elections know nothing of whose turn it is to lead, so a leader hands over once things are calm. A leader that is
// sick or a standby hands over at once.
const (
	// balanceAfter is how long a host leads before it hands over: a fleet that has just lost a host, or got it back, is
	// left alone.
	balanceAfter = 3 * time.Second
	// balanceEvery bounds how often one shard tries. Every failure doubles it, up to balanceRest: publishes are held
	// while a leader hands over, so a target that cannot take over must not be asked for ever.
	balanceEvery = 30 * time.Second
	balanceRest  = 10 * time.Minute
	// evictEvery is the same for a sick leader, and doubles up to balanceEvery.
	evictEvery = 250 * time.Millisecond
	// levelFor is how long the target must have been seen to be level, looked at every levelLook: it has at most
	// balanceLag entries less than this host.
	levelFor   = 3 * time.Second
	levelLook  = time.Second
	balanceLag = 1024
	// unsteadyFor is the time within which two re-elections make a leader count as sick.
	unsteadyFor = 15 * time.Second
)

// level says whether a replica could take work at once: it stays, and has nearly all up to an applied index.
func (r Replica) level(applied queue.Index) bool {
	return r.Settled && !r.Ends && r.Known && min(r.Last, r.Applied)+balanceLag >= applied
}

// HandOver is an attempt to pass the lead on.
type HandOver struct {
	// To is 0 if there is no attempt.
	To queue.ReplicaID
	// Evicts says that the leader is unfit, or a standby.
	Evicts bool
	// Standby says that the leader hands over only because it is a standby.
	Standby bool
}

// Lead is what a leader remembers about handing over. The zero value is ready to use. Not safe for concurrent use.
type Lead struct {
	since   time.Time // when it was first seen to lead
	attempt HandOver  // under way
	balance backoff
	evict   backoff
	level   time.Time // since when target is seen to be level; zero: it is not
	target  queue.ReplicaID
	terms   terms
}

// terms notices a leader that keeps losing its quorum and winning the next election, as behind a link that loses
// packets. Its longer log wins those elections, and its host may look healthy.
type terms struct {
	last      uint64       // in which this replica has led
	reelected [2]time.Time // the last two times with no other leader in between, the later one first
}

func (t *terms) unsteady(now time.Time, term uint64) bool {
	switch {
	case term == t.last:
	case term == t.last+1 && t.last != 0:
		t.reelected = [2]time.Time{now, t.reelected[0]}
	default:
		t.reelected = [2]time.Time{}
	}
	t.last = term
	return now.Sub(t.reelected[1]) < unsteadyFor
}

type backoff struct {
	next  time.Time
	pause time.Duration // after the last failure; 0: none
}

func (b *backoff) failed(now time.Time, least, most time.Duration) time.Duration {
	b.pause = min(max(2*b.pause, least), most)
	b.next = now.Add(b.pause)
	return b.pause
}

// Next returns the attempt that the leader should begin now. turn returns the replica whose turn it is to lead, or 0.
// It is asked rarely.
func (l *Lead) Next(now time.Time, s Shard, turn func() queue.ReplicaID) HandOver {
	if l.since.IsZero() {
		l.since = now
	}
	if l.Busy() {
		return HandOver{}
	}
	self := s.Of(s.Self)
	if l.terms.unsteady(now, s.Term) {
		self.Fitness = min(self.Fitness, Sick)
	}
	if self.Fitness < Recovering {
		to := s.best(func(r Replica) bool {
			return r.ID != s.Self && r.Fitness > self.Fitness && r.level(self.Applied)
		})
		if len(to) > 0 && !now.Before(l.evict.next) {
			l.attempt = HandOver{To: to[s.ID%uint64(len(to))].ID, Evicts: true, Standby: self.Fitness == Standby}
		}
		return l.attempt
	}
	l.evict = backoff{}
	if now.Sub(l.since) < balanceAfter || now.Before(l.balance.next) {
		return HandOver{}
	}
	switch to := s.Of(turn()); {
	case to.ID == 0 || to.ID == s.Self || to.Fitness != Fit:
		l.level, l.balance.next = time.Time{}, now.Add(balanceEvery)
	case !to.level(self.Applied):
		l.level, l.balance.next = time.Time{}, now.Add(levelLook)
	case l.level.IsZero() || l.target != to.ID:
		l.level, l.target, l.balance.next = now, to.ID, now.Add(levelLook)
	case now.Sub(l.level) < levelFor:
		l.balance.next = now.Add(levelLook)
	default:
		l.attempt = HandOver{To: to.ID}
	}
	return l.attempt
}

// Busy says whether an attempt is under way.
func (l *Lead) Busy() bool { return l.attempt.To != 0 }

// NextLook is when a fit leader next looks whose turn it is.
func (l *Lead) NextLook() time.Time { return l.balance.next }

// Ended takes the outcome of the attempt under way. It returns that attempt, and after a failure the pause until the
// next one.
func (l *Lead) Ended(now time.Time, ok bool) (attempt HandOver, pause time.Duration) {
	attempt, l.attempt, l.level = l.attempt, HandOver{}, time.Time{}
	switch {
	case ok:
		l.balance, l.evict = backoff{next: now.Add(balanceEvery)}, backoff{}
	case attempt.Evicts:
		pause = l.evict.failed(now, evictEvery, balanceEvery)
	default:
		pause = l.balance.failed(now, balanceEvery, balanceRest)
	}
	return attempt, pause
}

// Follow forgets what is only true of a leader.
func (l *Lead) Follow() {
	*l = Lead{attempt: l.attempt, balance: backoff{pause: l.balance.pause}, terms: l.terms}
}
