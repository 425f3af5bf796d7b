package home

import (
	"math"
	"time"

	"github.com/tierq/tierq/queue"
)

// When a worker crashes, all its leases run out, and the home cannot tell which message was the cause. Such a lease is
// *lost*: it uses no attempt, and adds to its message's losses. The losses decide how the message is delivered next:
//
//	0, 1  as usual
//	2     as a *suspect*: one at a time, and more of them as they succeed
//	3     as an *isolated* suspect: the only one of the group, once the crashes have stopped
//
// Only the lease of an isolated suspect uses an attempt when it runs out. DESIGN.md#crashes has the reasons.

const (
	isolatedLosses = queue.SuspectLosses + 1
	// maxQuietWait bounds how long isolated suspects wait for the crashes to stop.
	maxQuietWait = 15 * time.Minute
	// trustAfter is the number of signs of life after which suspects are no longer limited.
	trustAfter = 1024
	// maxWaitingSuspects bounds the suspects of each kind that stay in memory. The others are looked at again after
	// suspectPause, and can be spilled meanwhile.
	maxWaitingSuspects = 4096
	suspectPause       = time.Minute
)

// suspects is what a ledger knows of crashes.
type suspects struct {
	// waiting and isolated have the ready suspects that may not go yet.
	waiting, isolated entryHeap
	// out counts the live leases by the losses of their messages. It leaves out messages without a loss.
	out [isolatedLosses + 1]int
	// survived counts the settles and extends of suspects since the last loss.
	survived int
	lostAt   time.Duration // when a lease last ran out
	quietAt  time.Duration // when the crashes count as over
	// quietBy is when isolated suspects stop waiting for that; 0 while none waits.
	quietBy time.Duration
	permit  permit
}

func newSuspects() suspects {
	return suspects{
		waiting:  entryHeap{less: byNotBefore, place: placeSuspect},
		isolated: entryHeap{less: byNotBefore, place: placeSuspect},
	}
}

func (e *entry) isSuspect() bool { return e.losses >= queue.SuspectLosses }

func (s *suspects) heapOf(e *entry) *entryHeap {
	if e.losses >= isolatedLosses {
		return &s.isolated
	}
	return &s.waiting
}

// count notes that a lease has begun (1) or ended (-1).
func (s *suspects) count(e *entry, n int) {
	if e.losses > 0 {
		s.out[e.losses] += n
	}
}

// alive notes that the consumer of a message has been heard from.
func (s *suspects) alive(e *entry) {
	if e.isSuspect() {
		s.survived++
	}
}

// width is how many suspects that are not isolated may be leased at once. It grows by one with each round that
// succeeds. Of n suspects, about the square root of n are then lost once more, and must be delivered one by one.
func (s *suspects) width() int {
	if s.survived >= trustAfter {
		return math.MaxInt
	}
	return 1 + int(math.Sqrt(float64(2*s.survived)))
}

// unproven says whether a message is leased that has been lost before, and may cause the next crash.
func (s *suspects) unproven() bool { return s.out[1]+s.out[queue.SuspectLosses] > 0 }

func (s *suspects) impatient(now time.Duration) bool { return s.quietBy != 0 && now >= s.quietBy }

// mayIsolate says whether nothing in this partition stands against the delivery of an isolated suspect.
func (s *suspects) mayIsolate(now time.Duration) bool {
	return s.out[isolatedLosses] == 0 && (now >= s.quietAt && !s.unproven() || s.impatient(now))
}

// mayGo says whether a ready message may be leased now.
func (s *suspects) mayGo(e *entry, now time.Duration) bool {
	switch {
	case !e.isSuspect():
		return true
	case e.losses < isolatedLosses:
		return s.out[isolatedLosses] == 0 && s.out[queue.SuspectLosses] < s.width()
	}
	return s.mayIsolate(now) && s.permit.allows(now)
}

// noteLoss notes that a lease has run out. The crashes count as over if no lease runs out for as long as the message
// needs to come back, to crash a worker again, and to be missed.
func (s *suspects) noteLoss(e *entry, backoff, now time.Duration) {
	s.lostAt, s.survived = now, 0
	s.quietAt = max(s.quietAt, now+min(backoff+2*(e.deadline-e.touched), maxQuietWait))
	if e.isolated {
		s.quietBy = 0
	}
}

// nextEvent is when a waiting suspect may be able to go.
func (s *suspects) nextEvent(now time.Duration) time.Duration {
	switch {
	case s.isolated.peek() == nil || s.impatient(now):
		return never
	case now < s.quietAt:
		return min(s.quietAt, s.quietBy)
	}
	return s.quietBy
}

// holdBack makes a picked suspect wait.
func (l *Ledger) holdBack(e *entry, now time.Duration, stamp queue.Stamp) {
	h := l.suspects.heapOf(e)
	if len(h.items) >= maxWaitingSuspects && stamp != 0 {
		l.requeue(e, stampAfter(stamp, suspectPause))
		return
	}
	h.push(e)
	l.suspects.awaitQuiet(now)
}

// awaitQuiet starts the time for which isolated suspects wait at most, and ends it if there are none.
func (s *suspects) awaitQuiet(now time.Duration) {
	switch {
	case s.isolated.peek() != nil && s.quietBy == 0:
		s.quietBy = now + maxQuietWait
	case s.isolated.peek() == nil && s.out[isolatedLosses] == 0:
		s.quietBy = 0
	}
}

// admitSuspect makes one waiting suspect ready again, if there is room for one. The next pick judges it once more.
func (l *Ledger) admitSuspect(now time.Duration) bool {
	s := &l.suspects
	for _, h := range [...]*entryHeap{&s.waiting, &s.isolated} {
		if e := h.peek(); e != nil && s.mayGo(e, now) {
			l.lift(e)
			l.putBack(e)
			return true
		}
	}
	return false
}

// countsAsSQS recognizes the group of an SQS queue, with or without a redrive policy. SQS counts every receive.
func countsAsSQS(g *queue.GroupInfo) bool {
	return g.Config.DeadAtReceive || g.Config.UnlimitedAttempts && g.Name == queue.DefaultGroup
}

// isLost says whether a lease that has run out uses no attempt, because another message may be to blame. That is
// unknown for the messages of other partitions, so a queue with several partitions always assumes it.
func (l *Ledger) isLost(e *entry) bool {
	if e.isolated || e.countsExpiry || e.counted || l.countsAsSQS || !l.keepsHistory() {
		return false
	}
	o := l.reader.Meta().Options
	return l.leased > 1 || l.suspects.lostAt > e.handed || e.follows || o.Partitions > 1 || o.Partition > 0
}

// lose decides the end of a lease that is lost. stamp is when the lease has ended.
func (l *Ledger) lose(e *entry, reason string, now time.Duration, stamp queue.Stamp) *op {
	if e.follows && e.prev != nil { // The consumer works in order, so it has not started the message.
		l.refund(e, now)
	}
	x := e.release()
	x.Losses, x.UnhandledSince = min(e.losses+1, isolatedLosses), 0
	x.NotBefore = stamp + queue.Stamp(backoffMs(&l.cfg, e.failures(), l.random()))
	x.Attempt = l.attempt(e, failure{outcome: queue.OutcomeLost, reason: reason}, now, stamp)
	return l.decide(e, x, now)
}
