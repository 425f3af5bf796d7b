package home

import (
	"slices"
	"time"

	"github.com/tierq/tierq/queue"
)

// take is what one receive asks of the ledger.
type take struct {
	max, maxBytes int
	lease         time.Duration
	consumer      string
	strict        bool // of a claim: maxBytes holds for the first message too
	keepTurn      bool
	onePerKey     bool
	countExpiry   bool
	maxPerKey     int           // 0: no bound
	memory        ReceiveMemory // may be nil
	// clock is the shard's, read before any message. Messages that are due later stay (dueclock.go). 0: no bound.
	clock queue.Stamp
}

// hindrance says why a receive that got nothing got nothing.
type hindrance uint8

const (
	nothing     hindrance = iota // nothing is ready
	limited                      // the group holds as much as it may
	ownLimit                     // the consumer does
	standby                      // another consumer is the active one
	paused                       // the group or the queue is
	gated                        // something is ready, but the home may not start deliveries
	overtracked                  // the budget is exhausted, and the group has its share of leases
	reading                      // the end of what may be ready is not reached
	overQuota                    // something is ready, but the tenant or the host holds all the leases that it may
	recording                    // a failure or dead letter is being recorded, after which something may be ready
	unreadable                   // a read of the state has failed
	throttled                    // the group has no token, or is held
	noToken                      // something is ready, but partition 0 has not granted a token
	noMemory                     // something is ready, but the receive's answer has no room for it
	ticking                      // a message is due, but the shard's clock has not reached that time
)

// take leases ready messages to one consumer and appends them to out. Each is in the ledger, leased, when take
// returns; undo takes back what will not be sent. An error is one of the state's reads; what was taken before it is
// returned with it.
func (l *Ledger) take(t take, now time.Duration, stamp queue.Stamp, out []Delivery) ([]Delivery, hindrance, error) {
	l.buried, l.picked = nil, now
	l.beginTake(now)
	if !l.elect(t.consumer, now) {
		return out, standby, nil
	}
	room, why := l.room(t.consumer)
	if room <= 0 {
		return out, why, nil
	}
	if room = min(room, l.limits.inHand(now)); room == 0 {
		return out, throttled, nil
	}
	messages := l.reader.Messages()
	defer messages.Close()
	bytes, before := 0, len(out)
	var last *entry
	var key *chain     // of the last lease
	ofKey := 0         // leases in a row
	var early []*entry // due, but not by the shard's clock
	defer func() {
		for _, e := range early {
			l.putBack(e)
		}
	}()
	for n := min(t.max, room); n > 0 && len(l.buried) < MaxReceive && len(early) < readAhead; {
		e, err := l.pickAfter(last, now, stamp)
		if err != nil {
			return out, nothing, err
		}
		if e == nil {
			break
		}
		m, ok, err := l.load(messages, e, stamp)
		if err != nil {
			l.putBack(e)
			return out, nothing, err
		}
		if !ok || l.learnKey(e, m.Key) {
			continue
		}
		if t.clock != 0 && m.VisibleAt > t.clock {
			early, last = append(early, e), nil
			continue
		}
		if last = e; l.spent(e) {
			l.bury(e, now)
			continue
		}
		if len(out) == before { // Only a group that has a message asks for leases.
			if n = l.share.acquire(l.leased, n); n == 0 {
				l.putBack(e)
				return out, overQuota, nil
			}
			out = slices.Grow(out, min(n, 1+l.levelOf(e).fresh.size))
		}
		size := m.Bytes()
		if len(out) > before && bytes+size > t.maxBytes {
			l.putBack(e)
			break
		}
		if t.memory != nil && !t.memory.Charge(size, len(out) == before) {
			l.putBack(e)
			return out, noMemory, nil
		}
		bytes += size
		out = append(out, l.lend(e, m, t, now, stamp))
		l.limits.spend(e.flow, now)
		e.paid, n = true, n-1
		if ofKey++; e.chain != key {
			key, ofKey = e.chain, 1
		}
		if t.onePerKey || ofKey == t.maxPerKey {
			last = nil
		}
	}
	switch {
	case l.awaited.any():
		return out, recording, nil
	case l.unread:
		return out, reading, nil
	case len(early) > 0:
		return out, ticking, nil
	case l.overBudget():
		return out, overtracked, nil
	}
	return out, nothing, nil
}

// learnKey puts a picked message back if it was read without its key, so that the next pick judges it by that key.
func (l *Ledger) learnKey(e *entry, key []byte) bool {
	if l.flows == nil || e.flow != 0 || len(key) == 0 {
		return false
	}
	e.flow = flowKeyOf(key)
	l.putBack(e)
	return true
}

// room is how many messages a consumer may get now, and whose limit that is.
func (l *Ledger) room(name string) (int, hindrance) {
	room := int(l.cfg.MaxInFlight) - l.leased
	own := int(l.cfg.MaxInFlightPerConsumer)
	if own == 0 || name == "" {
		return room, limited
	}
	if c := l.holders[name]; c != nil {
		own -= c.held
	}
	if own < room {
		return own, ownLimit
	}
	return room, limited
}

// elect says whether a consumer may receive: with a single active consumer only the active one, and nobody while a
// claim may take its place. Another takes it when it holds nothing and has not been heard of for a while.
func (l *Ledger) elect(name string, now time.Duration) bool {
	if !l.cfg.SingleActiveConsumer {
		l.retire()
		return true
	}
	if l.replacing() {
		l.touch(name, now)
		return false
	}
	c := l.consumer(name, now)
	if a := l.active; a != nil && a != c {
		if a.held > 0 || now-a.seen < activeGrace {
			l.forgetIdle(c)
			return false
		}
		l.retire()
	}
	l.active = c
	return true
}

// touch notes that a consumer is there.
func (l *Ledger) touch(name string, now time.Duration) {
	if c := l.holders[name]; c != nil {
		c.seen = max(c.seen, now)
	}
}

// retire takes the active consumer its place.
func (l *Ledger) retire() {
	if c := l.active; c != nil {
		l.active = nil
		l.forgetIdle(c)
	}
}

// messageSource is a queue.Reader or queue.MessageReader.
type messageSource interface {
	Message(a queue.Address) (queue.StoredMessage, bool, error)
}

// load reads the message of a picked entry. False drops it from the ledger, or puts it back for later: it was
// finished elsewhere (purged, cancelled), rescheduled, or is past its time to live.
func (l *Ledger) load(from messageSource, e *entry, stamp queue.Stamp) (queue.StoredMessage, bool, error) {
	m, ok, err := from.Message(e.address)
	knownEnd := e.expiresAt
	if ok && err == nil {
		err = l.readLife(e, &m)
	}
	switch {
	case err != nil:
		return m, false, err
	case !ok:
		l.drop(e)
		return m, false, nil
	case m.ExpiresAt != 0 && m.ExpiresAt <= stamp:
		l.lapses.note(e, &m)
		l.drop(e)
		return m, false, nil
	case m.VisibleAt > stamp, e.expiresAt != knownEnd && e.notBefore > stamp: // The old end of its life has woken it.
		l.requeue(e, max(e.notBefore, m.VisibleAt))
		return m, false, nil
	}
	return m, true, nil
}

// lend leases a picked message.
func (l *Ledger) lend(e *entry, m queue.StoredMessage, t take, now time.Duration, stamp queue.Stamp) Delivery {
	l.number++
	e.lease, e.recorded, e.kept = queue.LeaseName{Epoch: l.epoch, Number: l.number}, false, false
	e.handed, e.touched, e.deadline, e.unseen, e.begun = now, now, now+t.lease, false, 0
	if e.first == 0 {
		e.first = stamp
	}
	if e.chain != nil && !t.keepTurn {
		e.chain.served = l.levelOf(e).scan
	}
	l.hold(e, t.consumer, now)
	e.isolated, e.follows, e.countsExpiry = e.losses >= isolatedLosses, e.prev != nil, t.countExpiry
	l.leases.push(e)
	l.ages.add(e)
	l.counters.handed++
	return Delivery{
		Message: m, Attempt: e.attempts + 1, Round: e.round, Lease: t.lease, Deadline: stampAfter(stamp, t.lease),
		FirstDelivered: e.first, Reason: e.reason, MaxAttempts: l.maxAttempts(), lease: e.lease,
	}
}

// maxAttempts returns the group's limit of attempts, or 0 if it has none.
func (l *Ledger) maxAttempts() uint32 {
	if l.cfg.UnlimitedAttempts {
		return 0
	}
	return l.cfg.MaxAttempts
}

// undo takes back deliveries that never left: they do not count, and are the next ones again; those of which a record
// was proposed once apply has released them.
func (l *Ledger) undo(ds []Delivery, now time.Duration) {
	for i := range ds {
		e := l.tracked[ds[i].Message.Address]
		if e == nil || !e.live || e.lease != ds[i].lease || e.ack != nil || e.exp != nil || e.then != nil {
			continue
		}
		l.counters.handed--
		if l.refund(e, now); l.unrecorded(e) {
			l.giveBack(e, 0)
		} else {
			l.decide(e, e.release(), now).own = true
		}
	}
}

// giveBack makes a leased message ready from a time on, without counting.
func (l *Ledger) giveBack(e *entry, notBefore queue.Stamp) {
	l.lift(e)
	l.unhold(e)
	e.forget()
	if a := l.flows.find(e.flow, l.levelOf(e)); a != nil && notBefore == 0 {
		e.notBefore = 0
		a.entries.push(e) // The key's next turn would otherwise go to a later message.
		return
	}
	l.requeue(e, notBefore)
}

// ranOut is the reason of a failure that nobody has told.
const ranOut = "lease ran out"

// runOut starts to record the leases whose time is over; not while this host's clock is refused (stamp 0), since their
// backoff could not be made absolute.
//
// An overdue lease counts an attempt, unless its ack arrives first or it is lost (suspects.go). The backoff counts from
// the lease's end, even if the home notices later.
func (l *Ledger) runOut(now time.Duration, stamp queue.Stamp) {
	if stamp == 0 {
		return
	}
	for e := l.leases.peek(); e != nil && e.deadline <= now; e = l.leases.peek() {
		if e.finished {
			l.drop(e)
			continue
		}
		if e.unseen {
			l.suspects.lostAt = now
			l.lapse(e, now)
			continue
		}
		// The backoff counts from the end of the lease, also if the home was suspended then.
		end := stampBefore(stamp, now-e.deadline)
		var o *op
		if l.isLost(e) {
			o = l.lose(e, ranOut, now, end)
		} else {
			o = l.fail(e, failure{outcome: queue.OutcomeExpired, reason: ranOut}, nil, now, end)
		}
		if !l.countsAsSQS && l.keepsHistory() {
			l.suspects.noteLoss(e, ms(uint64(o.expire.NotBefore-min(o.expire.NotBefore, end))), now)
		}
		if o.runOut = true; l.prompt() && o.expire.NotBefore <= stamp {
			l.awaited.add(o)
		}
	}
}

// fail decides a failure of a leased message: it comes again after the group's backoff, or delay if that is not
// nil; the last attempt makes it a dead letter, or leaves it spent, without a backoff.
func (l *Ledger) fail(e *entry, f failure, delay *time.Duration, now time.Duration, stamp queue.Stamp) *op {
	x := queue.ExpireEntry{
		Kind: queue.ExpireDead, Attempts: e.leaseAttempt(), Reason: f.reason, Attempt: l.attempt(e, f, now, stamp),
	}
	if l.exhausts(x.Attempts) && !l.cfg.DeadAtReceive {
		return l.decide(e, x, now)
	}
	x.Kind, x.NotBefore = queue.ExpireUpdate, stamp
	switch {
	case delay != nil:
		x.NotBefore = stampAfter(stamp, *delay)
	case !l.exhausts(x.Attempts):
		x.NotBefore += queue.Stamp(backoffMs(&l.cfg, x.Attempts, l.random()))
	}
	if f.outcome == queue.OutcomeExpired { // After a nack the message is no suspect, because its consumer has survived.
		x.Losses = e.losses
	}
	return l.decide(e, x, now)
}

// decide makes the one unresolved Expire entry of a message. While its lease is being recorded the entry waits for
// the answer: a record that was not proposed yet is withdrawn for it.
func (l *Ledger) decide(e *entry, x queue.ExpireEntry, now time.Duration) *op {
	x.Address = e.address
	o := &op{e: e, address: e.address, expire: x}
	if l.withdrawRecord(e); e.rec != nil {
		e.then = o
	} else {
		l.begin(o, now)
	}
	return o
}

// begin makes an entry the unresolved one of its message, on the present change number.
func (l *Ledger) begin(o *op, now time.Duration) {
	l.lift(o.e)
	o.expire.Change = o.e.change
	if o.expire.Kind == queue.ExpireLease {
		o.e.rec = o
	} else {
		o.e.exp = o
	}
	l.expires.add(o, now)
}
