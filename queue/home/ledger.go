package home

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// Look-ahead bounds: how many messages a ledger remembers beside the leased ones. Past the bound it reads on only when
// none of them is ready.
const (
	lookAheadKeyed = 16_384 // what the keys of a queue with key order share for the messages behind their heads
	lookAhead      = 131_072
	readAhead      = 256 // messages of one read
	maxPages       = 8   // reads of one pick
	sweepEvery     = time.Second
	recheckChunk   = 256
	activeGrace    = 10 * time.Second // an idle single active consumer keeps its place so long
)

// redriveAhead bounds what a ledger remembers beside the leased ones, redriven messages included: those lie behind the scan, so it has to
// remember them all.
var redriveAhead = 2 * lookAhead // tests lower it

// marks is what the apply goroutine tells every ledger of a shard. Values only grow.
type marks struct {
	last     atomic.Uint64 // the greatest address assigned
	delayed  atomic.Uint64 // +1 per change of the delayed index
	moved    atomic.Uint64 // +1 when that change is a cancel or a new time
	expired  atomic.Uint64 // +1 when messages were finished as expired
	disorder atomic.Uint64 // +1 when messages became deliverable, or finished, out of order
}

// noteLast raises last.
func (m *marks) noteLast(a queue.Address) {
	for {
		old := m.last.Load()
		if old >= uint64(a) || m.last.CompareAndSwap(old, uint64(a)) {
			return
		}
	}
}

// Ledger is the lease table of one group's home, for one epoch. It knows which messages are ready, delayed, leased or
// retrying, and which of its commands are not applied yet. It lives in memory only and is built from applied state that
// includes its own Home; from then on only this home's commands, purges and cancels change the group, so results
// keep it true. It asks no clock: now is boot time, stamp what a proposer would give now. Not safe for concurrent
// use.
//
// Invariants (Check):
//  1. A message has at most one live lease.
//  2. A message has at most one unresolved Expire entry, and never an ack beside one that does more than record the
//     lease; with either it gets no lease and its lease does not run out.
//  3. Only the first tracked message of a key is ready, and without key batches only while no other one is leased.
//  4. leased and every consumer's held are the numbers of live leases.
//  5. A lease without a record is among the ages, in order of hand-out, unless a command for its message is unresolved.
//  6. Every unfinished message below its level's scan is tracked, has expired, is in the delayed index above the
//     level's due cursor, is in the backlog of its key or in the level's wait list, or awaits a rescan.
//  7. In a fair group each key's count of leases is right, and what a key has set aside is in one heap: noisy or
//     closed.
type Ledger struct {
	reader source
	marks  *marks
	random func() uint64

	share  *share        // nil: no budget
	picked time.Duration // when a message was last asked for
	peak   int           // of weight, since the last compaction

	id    queue.GroupID
	epoch queue.Epoch
	since queue.Epoch // GroupInfo.SinceEpoch
	start queue.Address
	cfg   queue.GroupConfig
	keyed bool
	// orderChecked says that keyed was compared with the options that the first message was stored under.
	orderChecked bool
	gone         bool // its epoch has ended
	atLevelEnds  bool // see keepsHistory
	countsAsSQS  bool

	// doubtful: an ack that was refused for a dead letter may be applied yet, and would finish the message if it were redriven before.
	// So no redrive begins under this epoch.
	doubtful bool
	lapses   lapses

	tracked    map[queue.Address]*entry
	chains     map[string]*chain
	dry        []*chain // chains that need a refill, in order
	levels     levels
	chainShare int // lookAheadKeyed; tests lower it
	backlogs   backlogs
	bounds     waitBounds // usualBounds; tests lower them
	spills     spills
	keyRange   keyRange
	limits     limiter
	line       tokenLine // in partition 0
	spread     holdSpread
	series     actSeries
	suspects   suspects
	grantor    grantor   // in partition 0
	closed     entryHeap // heads of closed keys, by the time at which the key opens
	leases     entryHeap // by deadline
	ages       ages      // of leases: those without a record
	leaving    bool      // the group is being moved: every open lease is recorded now
	flows      *flows    // nil: the queue has key order, or the group does not tell keys apart
	blocked    int
	number     uint64 // the last lease's
	leased     int
	holders    map[string]*consumer
	active     *consumer // single active consumer
	claims     []*op     // those that take its place; answered ones are removed when it matters
	awaited    openOps   // failures and dead letters that a receive without a wait waits for
	buried     []*op     // the dead letters that the last take began
	acks       batcher
	expires    batcher
	counters   counters

	unread bool          // pick stopped before it found anything, or the end
	unmet  int           // unmet entries without a live lease
	shedTo queue.Address // the greatest address that was shed after somebody had the message

	backlogEnd queue.Address // the last address when the scan began at the first message

	disorderSeen uint64
	delayedSeen  uint64
	movedSeen    uint64
	expiredSeen  uint64
	unchecked    bool // some entry is
	recheckFrom  time.Duration
	recheck      []queue.Address // tracked addresses that are yet to be compared with the state
}

type counters struct{ handed, acked, failed, dead uint64 }

// newLedger builds the ledger of a group whose Home for this process is applied. The group must have been read
// after that apply, and this is called after it. Each of setup runs before anything is read.
func newLedger(r queue.Reader, m *marks, g queue.GroupInfo, o queue.QueueOptions, random func() uint64,
	now time.Duration, stamp queue.Stamp, setup ...func(*Ledger)) (*Ledger, error) {
	l := &Ledger{
		reader: sourceOf(r), marks: m, random: random,
		id: g.ID, epoch: g.Epoch, since: g.SinceEpoch, start: g.Start, cfg: policy(g.Config),
		keyed: o.Ordering == queue.OrderKey, chainShare: lookAheadKeyed, bounds: usualBounds,
		tracked: map[queue.Address]*entry{}, chains: map[string]*chain{}, holders: map[string]*consumer{},
		closed: entryHeap{less: byDeadline, place: placeClosed},
		leases: entryHeap{less: byDeadline, place: placeLeased},
		levels: levels{first: max(g.Floor, g.Start) + 1},
		limits: newLimiter(g.Config.Limits, o.Partitions, now),

		suspects: newSuspects(), grantor: grantor{openAt: now + permitLife}, countsAsSQS: countsAsSQS(&g),
	}
	l.levels.at(0)
	l.disorderSeen, l.delayedSeen = m.disorder.Load(), l.delayedMark()
	l.expiredSeen, l.movedSeen = m.expired.Load(), m.moved.Load()
	l.backlogEnd = r.Meta().Last
	m.noteLast(l.backlogEnd)
	if l.cfg.ByKey() && !l.keyed {
		l.flows = newFlows()
	}
	for _, f := range setup {
		f(l)
	}
	if err := l.limits.restore(r, g, moment{now, stamp}); err != nil {
		return l, err
	}
	return l, l.readRetrying(g, now, stamp)
}

// readRetrying tracks the recorded leases, and the retrying messages that the budget has room for. The scans find the
// others.
func (l *Ledger) readRetrying(g queue.GroupInfo, now time.Duration, stamp queue.Stamp) error {
	if l.keyed && g.Counters.Leased == 0 {
		return nil // the scan meets retrying messages at their place in their key
	}
	for from := queue.Address(0); ; {
		page, next, err := l.reader.Retrying(l.id, from, readAhead)
		if err != nil {
			return err
		}
		for i := range page {
			// With key order a message that is out blocks its key, so it is known before the scan meets the others.
			if page[i].HasLease || !l.keyed && l.pressure() == relaxed && !l.full() {
				l.admit(&page[i], true, now, stamp)
			}
		}
		if next == 0 || l.full() && uint64(l.leased) >= g.Counters.Leased {
			return nil
		}
		from = next
	}
}

// policy is a group's configuration with the defaults that a zero value stands for; no jitter stays none.
func policy(c queue.GroupConfig) queue.GroupConfig {
	jitter := c.JitterPermille
	c.EnsureDefaults()
	c.JitterPermille = jitter
	return c
}

// configure takes a changed configuration; the epoch is the same. An error is one of the state's reads.
func (l *Ledger) configure(g queue.GroupInfo, now time.Duration) error {
	was := l.cfg
	l.countsAsSQS = countsAsSQS(&g)
	if l.cfg = policy(g.Config); l.cfg.KeyBatches != was.KeyBatches {
		for _, c := range l.chains {
			l.review(c)
		}
	}
	if l.cfg.Limits != was.Limits {
		l.limits.set(l.cfg.Limits, now)
		l.reopen(never)
	}
	return l.setFair(l.cfg.ByKey() && !l.keyed)
}

// discover tracks a message that a read has met, unless it is tracked already.
func (l *Ledger) discover(d *queue.Deliverable, now time.Duration, stamp queue.Stamp) *entry {
	e := l.tracked[d.Address]
	if e == nil {
		return l.admit(d, false, now, stamp)
	}
	if e.unmet {
		l.meet(e.chain, e.address)
	}
	return nil
}

// admit tracks a message that is not tracked; unmet says that the scan has not come to the message.
func (l *Ledger) admit(d *queue.Deliverable, unmet bool, now time.Duration, stamp queue.Stamp) *entry {
	e := l.track(d, stamp)
	if l.keyed && len(d.Key) > 0 {
		if l.enchain(e, d.Key, unmet); unmet {
			l.hurryKey(e.flow)
		}
	}
	if d.HasLease {
		l.honour(e, d.Lease, now, stamp)
	}
	switch {
	case e.live:
	case !l.mayGo(e):
		l.block(e)
	case e.notBefore == 0:
		l.levelOf(e).fresh.push(e)
	default:
		l.levelOf(e).timed.push(e)
	}
	return e
}

// track makes the entry of a message, which is in no structure yet.
func (l *Ledger) track(d *queue.Deliverable, stamp queue.Stamp) *entry {
	e := &entry{
		address: d.Address, change: d.Retry.Change, round: d.Retry.Round, attempts: d.Retry.Attempts,
		notBefore: max(d.Retry.NotBefore, d.VisibleAt), reason: d.Retry.Reason, place: placeBusy,
		expiresAt: d.ExpiresAt, delayed: d.Delayed(), flow: flowKeyOf(d.Key),
		losses: min(d.Retry.Losses, isolatedLosses), unhandledSince: d.Retry.UnhandledSince,
		priority: l.levels.at(l.priorityOf(d.Priority)).priority,
	}
	if e.notBefore <= stamp && !d.HasRetry {
		e.notBefore = 0
	}
	l.tracked[e.address] = e
	return e
}

// skewMargin is twice the greatest difference between two hosts' clocks, in ms: so much longer than its recorded
// deadline lasts a lease that was recorded by another process.
const skewMargin = 1000

// lateGrace is how long a lease that is over is still held by a new ledger: an ack that made it be built comes first. An
// ack that comes after the run-out was begun does not save the last attempt.
const lateGrace = 100 * time.Millisecond

// honour takes over a lease that apply has recorded, with its hand-out: it lasts to its deadline and the margin, whatever the clocks say
// no longer than MaxLease. One that is over by then runs out after lateGrace, and counts.
func (l *Ledger) honour(e *entry, r queue.RecordedLease, now time.Duration, stamp queue.Stamp) {
	e.lease, e.recorded, e.kept = r.Name, true, true
	left := lateGrace
	if end := r.Deadline + skewMargin; end > stamp {
		left = max(left, min(ms(uint64(end-stamp)), MaxLease))
	}
	e.deadline, e.handed, e.touched, e.begun = now+left, now, now, r.Begun
	if r.Begun != 0 && r.Begun < stamp { // it is as old as it is: it may not be lengthened for ever by moves
		e.handed = now - ms(uint64(stamp-r.Begun))
	}
	l.hold(e, r.Consumer, now)
	e.isolated, e.follows = e.losses >= isolatedLosses, e.prev != nil
	if l.cfg.SingleActiveConsumer && l.active == nil {
		l.active = e.consumer
	}
	l.lease(e)
}

// lease puts a live lease into the heap of deadlines; one without a record is to get it when it is old enough.
func (l *Ledger) lease(e *entry) {
	l.leases.push(e)
	if !e.kept {
		l.ages.putBack(e)
	}
	if e.chain != nil {
		l.review(e.chain)
	}
}

// requeue makes an entry deliverable from its not-before on; 0 is at once and before everything fresh.
func (l *Ledger) requeue(e *entry, notBefore queue.Stamp) {
	e.notBefore = notBefore
	if !l.mayGo(e) {
		l.block(e)
		return
	}
	l.levelOf(e).timed.push(e)
}

// lift takes an entry out of the structure that holds it.
func (l *Ledger) lift(e *entry) {
	switch e.place {
	case placeTimed:
		l.levelOf(e).timed.remove(e)
	case placeClosed:
		l.closed.remove(e)
	case placeSuspect:
		l.suspects.heapOf(e).remove(e)
	case placeLeased:
		l.leases.remove(e)
		if l.ages.holds(e) {
			l.ages.remove(e)
		}
	case placeBlocked:
		l.blocked--
	case placeFresh:
		l.unbuffer(e)
	case placeAside:
		l.liftAside(e)
	}
	e.place = placeBusy
}

// unbuffer forgets an entry that still stands in a buffer: pop will skip it, so it must not be pushed there again.
func (l *Ledger) unbuffer(e *entry) {
	lv := l.levelOf(e)
	for _, b := range [...]*buffer{&lv.fresh, &lv.due} {
		for i := b.head; i < len(b.items); i++ {
			if b.items[i] == e {
				b.items = append(b.items[:i], b.items[i+1:]...)
				b.size--
				return
			}
		}
	}
}

// drop stops tracking a message: it is finished, dead, or not there. The next of its key may go.
func (l *Ledger) drop(e *entry) {
	l.lift(e)
	l.unhold(e)
	l.abandonRecord(e, code.UnknownDelivery)
	e.place = placeGone
	delete(l.tracked, e.address)
	if e.chain != nil {
		l.unchain(e)
	}
}

// untrack drops a message that only waits, and that a cursor or a backlog will find again.
func (l *Ledger) untrack(e *entry) {
	if e.had {
		l.shedTo = max(l.shedTo, e.address)
	}
	l.drop(e)
}

// hold makes an entry's lease live for a consumer.
func (l *Ledger) hold(e *entry, name string, now time.Duration) {
	c := l.consumer(name, now)
	c.held++
	e.consumer, e.live, e.had, e.nacked, e.counted = c, true, true, false, false
	l.leased++
	l.suspects.count(e, 1)
	l.countOut(e, 1)
	if l.flows != nil {
		l.flows.begin(e, l.levelOf(e))
	}
}

// unhold ends a live lease; the entry's lease name stays for a late ack.
func (l *Ledger) unhold(e *entry) {
	if !e.live {
		return
	}
	e.live, e.paid, e.isolated = false, false, false
	l.leased--
	l.suspects.count(e, -1)
	e.consumer.held--
	l.forgetIdle(e.consumer)
	e.consumer = nil
	l.countOut(e, -1)
	if l.flows != nil {
		l.flows.end(e)
	}
}

// countOut tells an entry's key that a lease has begun (1) or ended (-1).
func (l *Ledger) countOut(e *entry, n int) {
	if e.unmet {
		l.unmet -= n
	}
	if c := e.chain; c != nil {
		if c.out += n; c.head.place == placeClosed { // The key may be open now.
			l.lift(c.head)
			l.putBack(c.head)
		}
		l.review(c)
	}
}

// consumer finds or makes a consumer.
func (l *Ledger) consumer(name string, now time.Duration) *consumer {
	c := l.holders[name]
	if c == nil {
		c = &consumer{name: name}
		l.holders[name] = c
	}
	c.seen = max(c.seen, now)
	return c
}

// forgetIdle drops a consumer that holds nothing and has no place to keep.
func (l *Ledger) forgetIdle(c *consumer) {
	if c.held == 0 && c != l.active {
		delete(l.holders, c.name)
	}
}

// forget clears the lease of an entry: a receipt of it is worth nothing from here on.
func (e *entry) forget() {
	e.lease, e.recorded, e.kept, e.nacked = queue.LeaseName{}, false, false, false
}

// ms turns milliseconds into a duration, saturating.
func ms(n uint64) time.Duration {
	if n > uint64(math.MaxInt64)/uint64(time.Millisecond) {
		return never
	}
	return time.Duration(n) * time.Millisecond
}

// stampAfter is a stamp a duration after another, at least 0.
func stampAfter(s queue.Stamp, d time.Duration) queue.Stamp {
	if d <= 0 {
		return s
	}
	return s + queue.Stamp((d+time.Millisecond-1)/time.Millisecond)
}

// stampBefore is the time a while ago, and never 0, which is no time.
func stampBefore(s queue.Stamp, d time.Duration) queue.Stamp {
	ago := queue.Stamp(max(0, d/time.Millisecond))
	if ago >= s {
		return 1
	}
	return s - ago
}
