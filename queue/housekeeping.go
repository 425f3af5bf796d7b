package queue

import "slices"

// Chores are what a shard's housekeeper may propose now. They are hints: apply decides again. The zero value: nothing.
type Chores struct {
	Line    Address   // the line can move up to here (ReclaimLine)
	Reclaim []Address // expired messages, and parked ones that no group wants any more
	Park    []Address // stragglers of a stalled line, below LevelCollect
	DropTo  Address   // log mode: retention has passed these
	// ReclaimBytes is the size of the messages in Reclaim.
	ReclaimBytes uint64
	// Finished is an address up to which finished messages may lie that the line does not take; 0: none do. The line
	// is cheaper, so a housekeeper may wait for the line first.
	Finished Address
	// Sweep says that an empty Retention goes on with work that apply does in steps: sweeping the delayed index,
	// mapping what is gone, reviewing, collecting, or forgetting.
	Sweep bool
	// Sift says that messages wait for the filter of a group. Any Retention takes a step, and the messages of a busy
	// shard can wait for the housekeeper's next round.
	Sift bool
	// Evict says that unmatched messages are beyond their age or a bound. Any Retention takes a step.
	Evict bool
	// More says that a bound has cut the chores short: ask again as soon as they are applied.
	More bool
	// Next is where the next look for expired and unwanted messages goes on; 0: it came to the end.
	Next Address
	// Again is when the next message expires, or is kept no more; 0: never.
	Again Stamp
}

// Empty says whether there is nothing to propose. An idle shard writes nothing.
func (c *Chores) Empty() bool {
	return c.Line == 0 && c.Finished == 0 && len(c.Reclaim) == 0 && len(c.Park) == 0 && c.DropTo == 0 && !c.Sweep &&
		!c.Sift && !c.Evict
}

// Retention makes the command, to be stamped.
func (c *Chores) Retention(stamp Stamp) *Retention {
	return &Retention{
		Stamp: stamp, ReclaimLine: max(c.Line, c.Finished), Reclaim: c.Reclaim, Park: c.Park, DropTo: c.DropTo,
	}
}

const (
	// stalledAddresses is how many finished addresses above the lowest unfinished one make the line stalled.
	stalledAddresses = 65_536
	// forgetLag is how long the commands of a busy shard get to forget what has run out, before a chore does, in ms.
	forgetLag Stamp = 1000
)

// Chores finds what there is to do at a time. Expired and unwanted messages are looked for from an address on, a
// bounded number a call: go on with Next. The call reads at most a few thousand keys.
func (s *QueueStateMachine) Chores(now Stamp, from Address) (c Chores, err error) {
	defer recoverFault(&err)
	if _, importing := s.Importing(); importing {
		return c, nil
	}
	version := s.expiry.version()
	k := s.everything()
	defer k.close()
	k.now = now
	m := &k.meta
	c.Sweep = m.sweeping || m.unmapped() || m.reviewing() || !m.checking.empty() ||
		m.KeptTo != 0 && m.KeptUntil <= now || now > forgetLag && k.overdue(now-forgetLag)
	k.line(&c)
	k.scan(&c, &s.expiry, from, version)
	if c.Again = s.expiry.again(now); m.KeptTo != 0 {
		c.Again = earlier(c.Again, m.KeptUntil)
	}
	if at := nextEviction(k.snap, m); at > now {
		c.Again = earlier(c.Again, at)
	} else if at != 0 {
		c.Evict = true
	}
	if m.Options.Mode == ModeLog {
		k.retained(&c)
	}
	c.More = c.More || c.Sweep || len(c.Park) > 0
	_, _, c.Sift = siftSpan(k.groups, m.Last)
	return c, nil
}

type housekeeper struct {
	*view
	now    Stamp
	groups []*group
	aged   agedBounds
	kept   Address // see metaValue.kept
	found  piece   // in the range that scanPiece looks at
}

// line finds how far the line can move, and the stragglers if it is stalled.
func (k *housekeeper) line(c *Chores) {
	m := &k.meta
	if m.Options.Mode == ModeLog || len(k.groups) == 0 {
		first := firstOf(k.snap, m, kindMessage, m.Line+1)
		if m.FormatLevel < LevelLife { // no group could start below the line
			first = min(first, firstOf(k.snap, m, kindParked, m.Line+1))
		}
		if first-1 > m.Line {
			c.Line = first - 1
		}
		return
	}
	lowest := m.Last + 1
	wanted, most := uint64(0), uint64(0)
	for _, g := range k.groups {
		hold, cut := k.hold(g)
		if hold < lowest-1 {
			lowest, c.More = hold+1, cut
		}
		wanted += g.unfinished(m) + g.c.Dead
		most = max(most, g.unfinished(m)+g.c.Dead)
	}
	lowest = min(lowest, belowKept(k.snap, m, k.kept)+1)
	if lowest-1 > m.Line {
		c.Line = lowest - 1
	} else {
		c.More = false
	}
	if m.FormatLevel < LevelCollect && k.stalled(lowest, wanted, most) {
		c.Park = k.stragglers(lowest)
	}
	noted := m.unchecked
	if noted = noted.take(finishedBelow(k.groups)); !noted.empty() && noted.list[noted.n-1].Last > c.Line {
		c.Finished = noted.list[noted.n-1].Last
	}
}

// hold looks for the lowest unfinished address of a group that is in place, a bounded number of parked ones on.
// cut says that the bound has ended the look.
func (k *housekeeper) hold(g *group) (hold Address, cut bool) {
	u := newUnfinished(k.snap, g, k.gone, k.meta.Last)
	defer u.close()
	inPlace := keyCursor{r: k.snap, prefix: []byte{kindMessage}, some: true, reach: finishReach}
	defer inPlace.close()
	hold = max(g.hold, g.start)
	for range MaxHousekeeping {
		a, ok := u.next(hold + 1)
		if !ok {
			return k.meta.Last, false
		}
		if inPlace.has(a) {
			return a - 1, false
		}
		hold = a
	}
	return hold, true
}

// stalled says whether finished messages pile up above the lowest unfinished one: more than stalledAddresses, or half
// of the queue's limit. What is finished is counted from below: an address that some group wants is not, nor is one that a recovery
// has skipped. wanted is what the groups want, most the greatest part of one of them.
func (k *housekeeper) stalled(lowest Address, wanted, most uint64) bool {
	m := &k.meta
	if lowest > m.Last {
		return false
	}
	span := max(uint64(m.Last-lowest+1), m.Counters.Messages) // Stragglers that are parked lie below lowest.
	if span <= wanted {
		return false
	}
	finished := min(span-wanted, m.Counters.Messages-min(m.Counters.Messages, most))
	if finished > stalledAddresses {
		return true
	}
	o := &m.Options
	if o.MaxMessages > 0 && finished > o.MaxMessages/2 {
		return true
	}
	return m.Counters.Messages > 0 && finished*(m.Counters.Bytes/m.Counters.Messages) > o.MaxBytes/2
}

// stragglers lists unfinished messages in place from the lowest on.
func (k *housekeeper) stragglers(lowest Address) []Address {
	walks := make([]*unfinished, len(k.groups))
	for i, g := range k.groups {
		walks[i] = newUnfinished(k.snap, g, k.gone, k.meta.Last)
		defer walks[i].close()
	}
	inPlace := keyCursor{r: k.snap, prefix: []byte{kindMessage}, some: true, reach: finishReach}
	defer inPlace.close()
	var list []Address
	for n := 0; n < 2*MaxHousekeeping && len(list) < MaxHousekeeping/2; n++ {
		a := k.meta.Last + 1
		for _, w := range walks {
			if x, ok := w.next(lowest); ok {
				a = min(a, x)
			}
		}
		if a > k.meta.Last {
			break
		}
		if inPlace.has(a) {
			list = append(list, a)
		}
		lowest = a + 1
	}
	return list
}

// nextKey is the lower of the keys that cursors, which have not found an address, stand on.
func nextKey(cursors ...*keyCursor) Address {
	next := MaxAddress + 1
	for _, c := range cursors {
		if c.some {
			next = min(next, c.at)
		}
	}
	return next
}

func (k *housekeeper) reclaimable(w *wants, a Address, parked bool, h *messageHead) bool {
	old := k.meta.FormatLevel < LevelLife
	l := k.meta.lifeOf(h)
	if l.over(k.now) {
		old = old || h.ofSQS && k.meta.FormatLevel < LevelCollect
		ends, held := k.expiry(w, a, l)
		k.found.held = k.found.held || held
		return !held || ends && !old // at an old level apply would also end the life that a redrive began
	}
	k.lookAgain(l.end)
	if old && !slices.ContainsFunc(k.groups, func(g *group) bool { return g.owns(a, k.meta.Last) }) {
		return false // see adoptOrphans
	}
	return parked && k.meta.FormatLevel < LevelCollect && k.meta.reclaims(len(k.groups)) && !w.any(a)
}

// wants tells what groups still want, or hold on to.
type wants struct {
	walks   []*unfinished
	dead    []keyCursor
	leases  []keyCursor
	retries []keyCursor
}

func (k *housekeeper) wants() *wants {
	w := &wants{}
	for _, g := range k.groups {
		w.walks = append(w.walks, newUnfinished(k.snap, g, k.gone, k.meta.Last))
		w.dead = append(w.dead, groupCursorOf(k.snap, kindDead, g.id, g.c.Dead > 0))
		w.leases = append(w.leases, groupCursorOf(k.snap, kindLease, g.id, g.c.Leased > 0))
		w.retries = append(w.retries, groupCursorOf(k.snap, kindRetry, g.id, g.c.Retrying > 0))
	}
	return w
}

func (w *wants) close() {
	for i := range w.walks {
		w.walks[i].close()
		w.dead[i].close()
		w.leases[i].close()
		w.retries[i].close()
	}
}

func (w *wants) any(a Address) bool {
	for _, u := range w.walks {
		if x, ok := u.next(a); ok && x == a {
			return true
		}
	}
	return false
}

// expiry looks at a message whose first life is over. ends says that a group can finish the message as expired now.
// held says that a group keeps the message: as a dead letter, under a lease, or for the life that a redrive began.
func (k *housekeeper) expiry(w *wants, a Address, first life) (ends, held bool) {
	for i, u := range w.walks {
		if x, ok := u.next(a); !ok || x != a {
			continue
		}
		if l := w.lifeIn(i, a, first); l.over(k.now) {
			ends = true
		} else {
			held = true
			k.lookAgain(l.end)
		}
	}
	return ends, held
}

// lifeIn is the life of an unfinished message in the i-th group, lengthened by a recorded lease.
func (w *wants) lifeIn(i int, a Address, l life) life {
	if w.dead[i].has(a) {
		return life{}
	}
	if w.retries[i].has(a) {
		r, err := readRetryState(w.retries[i].value())
		check(err)
		l = l.in(&r)
	}
	if l.end != 0 && w.leases[i].has(a) {
		lease, err := readLease(w.leases[i].value())
		check(err)
		l.end = max(l.end, lease.Deadline)
	}
	return l
}

// lookAgain notes a time at which a message expires; 0 is none.
func (k *housekeeper) lookAgain(at Stamp) { k.found.due = earlier(k.found.due, at) }
