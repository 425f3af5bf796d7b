package home

import (
	"time"

	"github.com/tierq/tierq/queue"
)

// Limits of a group. A key that has no token, is held, or has all its leases is *closed*. Its ready messages wait
// outside their level: set aside (fair.go), or with key order as the head in the ledger's closed heap. A pick closes a
// key when it meets one of its messages. Anything that may open the key only gives the messages back to the next pick.

// keyRoom is how many messages a key may get now. c is its chain, and nil without key order.
func (l *Ledger) keyRoom(key flowKey, c *chain, now time.Duration) int {
	if l.series.closes(key, now) {
		return 0
	}
	if key == 0 || !l.limits.byKey() || !l.keyed && l.flows == nil {
		return unlimited
	}
	return l.limits.keyRoom(key, l.keyLeases(key, c), now)
}

func (l *Ledger) keyLeases(key flowKey, c *chain) int {
	switch {
	case c != nil:
		return c.out
	case l.flows != nil && l.cfg.Limits.MaxInFlightPerKey != 0:
		return l.flows.leases(key)
	}
	return 0
}

// keyWaits says whether other messages may soon wait for an entry's lease, because of the limit of its key.
func (l *Ledger) keyWaits(e *entry) bool {
	limit := int(l.cfg.Limits.MaxInFlightPerKey)
	return limit != 0 && 2*l.keyLeases(e.flow, e.chain) >= limit
}

// reopen gives the keys whose time has come back to their levels; with never, all keys.
//
// A closed key waits in a heap, sorted by opening time. The key becomes a candidate again at that time, when a lease
// ends, or when a limit changes.
func (l *Ledger) reopen(now time.Duration) {
	if now == never {
		for _, lv := range l.levels.inOrder {
			lv.waits.hurryAll()
		}
	}
	for e := l.closed.peek(); e != nil && e.deadline <= now; e = l.closed.peek() {
		l.lift(e)
		l.putBack(e)
	}
	if s := l.flows; s != nil {
		for a := s.closed.peek(); a != nil && a.opensAt <= now; a = s.closed.peek() {
			s.open(a)
		}
	}
}

// nextKeyOpens is when the first closed key opens by time.
func (l *Ledger) nextKeyOpens() time.Duration {
	at := never
	if e := l.closed.peek(); e != nil {
		at = e.deadline
	}
	if l.flows != nil && l.flows.closed.Len() > 0 {
		at = min(at, l.flows.closed.peek().opensAt)
	}
	return at
}

// refund returns the tokens of a lease that has reached no consumer. A claimed or inherited lease has spent none.
//
// Forwarded polls return their surplus as unsent, and would otherwise waste most tokens.
func (l *Ledger) refund(e *entry, now time.Duration) {
	if e.paid {
		e.paid = false
		l.limits.refund(e.flow, now)
	}
}

// fillThrottled tells what the limits hold back of the ready messages that the ledger knows.
func (l *Ledger) fillThrottled(v *queue.HomeView, now time.Duration, stamp queue.Stamp) {
	if room := l.limits.room(now); room < unlimited {
		v.Paced, v.Tokens = true, uint64(room)
	}
	if !l.limits.byKey() {
		return
	}
	ready := map[flowKey]int{}
	for _, e := range l.tracked {
		switch {
		case !e.isReady(stamp) || e.flow == 0 || e.place == placeAside:
		case e.chain == nil:
			ready[e.flow]++
		case e.place == placeClosed && e.deadline > now, l.keyRoom(e.flow, e.chain, now) == 0:
			v.Throttled++
		}
	}
	l.flows.each(func(a *aside) {
		if a.closed && a.opensAt > now { // This spares the read of its bucket.
			v.Throttled += uint64(a.size())
		} else {
			ready[a.flow.key] += a.size()
		}
	})
	for _, lv := range l.levels.inOrder {
		_, throttled := lv.waits.tally(stamp)
		v.Throttled += uint64(throttled)
	}
	for key, n := range ready {
		if l.keyRoom(key, nil, now) == 0 {
			v.Throttled += uint64(n)
		}
	}
}

// Limit names what keeps a home from handing out a ready message.
type Limit uint8

// The limits that a Throttle can name.
const (
	LimitNone      Limit = iota
	LimitGroupHold       // a release has closed the group
	LimitKeyHold         // a release has closed the key
	LimitKeyLeases       // the key has all the leases that it may
	LimitKeyRate         // the key has no token
	LimitRate            // the group has no token
)

// Throttle is what the home knows about the turn of a ready message, beside Seen.
type Throttle struct {
	Limit Limit
	// For is how long the limit lasts; 0 if it lasts until a lease ends.
	For time.Duration
	// Next is the priority of the message that goes next, if one is ready.
	Next uint8
}

// Throttle tells what holds up the ready messages of a key; nil stands for messages without a key. A group that nobody
// has used at this home has only its stored limits in force. Errors are those of Ack.
func (k *Keeper) Throttle(group string, key []byte) (Throttle, error) {
	g, err := k.group(group)
	if err != nil {
		return Throttle{}, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := g.enter(); err != nil {
		return Throttle{}, err
	}
	l, now := g.led, k.o.Boot()
	if l == nil {
		return g.storedThrottle(key, now), nil
	}
	t := l.throttle(key, now)
	if l.beginTake(now); len(l.levels.inOrder) > 1 {
		e, err := l.peek(now, k.o.Stamp())
		if err != nil {
			g.fault(err)
		} else if e != nil {
			t.Next = e.priority
		}
	}
	return t, nil
}

// storedThrottle is Throttle at a home that has no ledger yet.
func (g *group) storedThrottle(key []byte, now time.Duration) Throttle {
	r, stamp := g.k.o.Reader, g.k.o.Stamp()
	if stamp == 0 {
		return Throttle{}
	}
	o := r.Meta().Options
	l := Ledger{keyed: o.Ordering == queue.OrderKey || g.info.Config.ByKey()}
	l.limits = newLimiter(g.info.Config.Limits, o.Partitions, now)
	if err := l.limits.restore(r, g.info, moment{now, stamp}); err != nil {
		g.fault(err)
	}
	return l.throttle(key, now)
}

func (l *Ledger) throttle(key []byte, now time.Duration) Throttle {
	t, flow, c := &l.limits, flowKeyOf(key), l.chains[string(key)]
	closed, b := l.keyRoom(flow, c, now) == 0, t.bucketOf(flow)
	switch {
	case now < t.group.heldUntil:
		return Throttle{Limit: LimitGroupHold, For: t.group.heldUntil - now}
	case l.series.closes(flow, now):
		return Throttle{Limit: LimitKeyHold, For: l.series.until - now}
	case closed && now < b.heldUntil:
		return Throttle{Limit: LimitKeyHold, For: b.heldUntil - now}
	case closed && t.flightRoom(l.keyLeases(flow, c)) == 0:
		return Throttle{Limit: LimitKeyLeases}
	case closed:
		return Throttle{Limit: LimitKeyRate, For: b.opensAt(t.keyPace) - now}
	case t.room(now) == 0 && t.opensAt() <= now: // Partition 0 has not answered.
		return Throttle{Limit: LimitRate, For: tokenRetry}
	case t.room(now) == 0:
		return Throttle{Limit: LimitRate, For: t.opensAt() - now}
	}
	return Throttle{}
}

// Pacing says whether a group here has buckets or holds that a new ledger would lack, or keeps messages back from
// a consumer. That consumer would wake a cold partition at once.
func (k *Keeper) Pacing() bool {
	for _, g := range k.list(nil) {
		g.mu.Lock()
		matters := g.led != nil && (g.led.limits.matters(k.o.Boot()) || g.keepsBack(k.o.Boot()))
		g.mu.Unlock()
		if matters {
			return true
		}
	}
	return false
}

// keepsBack says whether a limit or a hold keeps messages from a consumer that has asked lately.
func (g *group) keepsBack(now time.Duration) bool {
	l := g.led
	if g.waiters.n == 0 && now-l.picked >= MaxWait+idleAfter { // The last pick may be the start of a long poll.
		return false
	}
	info, _ := g.k.o.Reader.Group(g.id)
	justOpened := g.why == gated && (l.limits.byKey() || l.cfg.Limits.Rate.Count != 0)
	return info.Counters.Unfinished > 0 &&
		(g.why == throttled || g.why == noToken || justOpened || l.nextKeyOpens() != never || l.listedWeight() > 0)
}
