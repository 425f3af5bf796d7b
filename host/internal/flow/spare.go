package flow

import (
	"slices"
	"time"
)

// A commit needs only some of a shard's full followers. The quickest followers get entries at once, and each other
// follower is a spare. A spare gets the entries of a busy shard gathered, and so saves most of its messages and fsyncs.

const (
	// gatherFor bounds how long entries are gathered. The spares of all shards are sent theirs at the same moment.
	gatherFor = 20 * time.Millisecond
	// gatherBytes is the size from which entries are worth a message of their own.
	gatherBytes = 64 << 10
	// busyWithin is how soon after earlier entries a shard's entries must come to be gathered.
	busyWithin = 100 * time.Millisecond
	// leastPatience is how long a commit may take before the spares are released, unless followers always take longer.
	leastPatience = 3 * time.Millisecond
)

// gathering is what is known of the entries that a follower has not been sent.
type gathering struct {
	offeredAt time.Time // of the last entries
	busy      bool      // those came within busyWithin of earlier entries
	until     time.Time // when the gathering ends; zero: there is none
	listed    bool      // in spares.waiting

	open   uint64    // the entry whose commit is watched
	openAt time.Time // since when; zero: all is committed
}

// spares are the followers that gather. One timer looks after all of them.
type spares struct {
	waiting []*follower
	until   time.Time // when the gatherings end that begin now
	timer   *time.Timer
	timerAt time.Time // zero: the timer is off
}

// watch takes an offer, after progress has. It notes new entries, and how long they wait for their commit.
func (f *follower) watch(grown bool, now time.Time) {
	g := &f.gathering
	if grown {
		g.busy, g.offeredAt = now.Sub(g.offeredAt) < busyWithin, now
	}
	switch {
	case f.commit >= f.last():
		g.openAt = time.Time{}
	case g.openAt.IsZero() || f.commit >= g.open:
		g.open, g.openAt = f.last(), now
	}
}

// gathersLocked reports whether a follower's entries wait. The timer then schedules the follower again.
//
// Entries that reach gatherBytes or follow a pause of busyWithin do not wait. Gathering would save little, and an idle
// home should see new messages at once.
func (s *Sender) gathersLocked(f *follower, now time.Time) bool {
	g, sp := &f.gathering, &s.spares
	patience, spare := s.spareLocked(f, now)
	if !spare {
		return false
	}
	if g.until.IsZero() {
		if !sp.until.After(now) {
			sp.until = now.Add(gatherFor)
		}
		g.until = sp.until
	}
	end := g.until
	if late := g.openAt.Add(patience); !g.openAt.IsZero() && late.Before(end) {
		end = late
	}
	if !end.After(now) {
		return false
	}
	if !g.listed {
		g.listed, sp.waiting = true, append(sp.waiting, f)
	}
	s.wakeByLocked(end, now)
	return true
}

// spareLocked reports whether the shard commits as soon without f, and how long it may then take.
//
// A follower that has lately proposed or read is no spare, because a home delivers only what it has applied. A home
// renews its lease by a read three times a second. An entry goes to the spares if it is still uncommitted after
// leastPatience, or after twice the usual time. Later entries do too, until the quick follower responds.
func (s *Sender) spareLocked(f *follower, now time.Time) (patience time.Duration, spare bool) {
	if !f.gathering.busy || f.waitsForApply(now) || !f.level() || f.unsentBytes() >= gatherBytes {
		return 0, false
	}
	quicker := 0
	for _, g := range s.followers[f.shard] {
		if g != f && g.lane != nil && g.term == f.term && g.level() && g.last() >= f.commit && g.before(f, now) &&
			(len(g.inFlight) == 0 || now.Sub(g.inFlight[0].at) < g.lane.patience()) {
			quicker++
			patience = max(patience, g.lane.patience())
		}
	}
	if quicker == 0 {
		return 0, false
	}
	needed := s.opts.Needed(f.shard)
	return patience, needed > 0 && quicker >= needed
}

// before orders the followers of a shard, the quickest first. A follower that waits for its apply gets its entries at
// once in any case, so it may be twice as slow.
func (f *follower) before(other *follower, now time.Time) bool {
	pace := func(f *follower) time.Duration {
		if f.waitsForApply(now) {
			return f.lane.answerTime / 2
		}
		return f.lane.answerTime
	}
	a, b := pace(f), pace(other)
	return a < b || a == b && f.id < other.id
}

// patience is how long a follower on this lane may take to answer before it counts as hesitating.
func (l *lane) patience() time.Duration { return min(max(2*l.answerTime, leastPatience), gatherFor) }

// wakeByLocked sets the timer, to no less than a millisecond: many shards then share a look.
func (s *Sender) wakeByLocked(t, now time.Time) {
	sp := &s.spares
	wait := max(t.Sub(now), time.Millisecond)
	if t = now.Add(wait); !sp.timerAt.IsZero() && !t.Before(sp.timerAt) {
		return
	}
	if sp.timerAt = t; sp.timer == nil {
		sp.timer = time.AfterFunc(wait, s.releaseSpares)
	} else {
		sp.timer.Reset(wait)
	}
}

// releaseSpares judges each gathering again.
func (s *Sender) releaseSpares() {
	s.mu.Lock()
	defer s.mu.Unlock()
	sp, now := &s.spares, time.Now()
	sp.timerAt = time.Time{}
	sp.waiting = slices.DeleteFunc(sp.waiting, func(f *follower) bool {
		f.gathering.listed = s.scheduleLocked(f, now) // f is listed, so the call adds nothing to the list.
		return !f.gathering.listed
	})
}
