package home

import (
	"slices"
	"time"

	"github.com/tierq/tierq/queue"
)

// Fair dispatch. Messages of quiet keys go in their usual order. Those of a noisy key are set aside, and go when no
// other message of their level is ready. Those of a closed key are set aside too, and wait until the key opens.
// DESIGN.md#fair-dispatch has the reasons.

// noisyAfter is after how many hand-outs of quiet keys a noisy key has a turn, so that none starves.
const noisyAfter = 16

// setFair begins or ends fair dispatch. After a failed read some leases from before count for no key.
func (l *Ledger) setFair(on bool) (err error) {
	switch {
	case on == (l.flows != nil):
	case on:
		err = l.readKeys()
		l.flows = newFlows()
		for _, e := range l.tracked {
			if e.live && e.flow != 0 {
				l.flows.of(e.flow).out++
			}
		}
	default:
		l.rescanListed()
		l.flows.each(l.forgetAside)
		for _, e := range l.tracked {
			if e.place == placeAside {
				l.lift(e)
				l.putBack(e)
			}
		}
		l.flows = nil
	}
	return err
}

// readKeys reads the keys of what was tracked without them.
func (l *Ledger) readKeys() error {
	var unknown []queue.Address
	for a, e := range l.tracked {
		if e.flow == 0 {
			unknown = append(unknown, a)
		}
	}
	slices.Sort(unknown)
	for part := range slices.Chunk(unknown, readAhead) {
		page, err := l.reader.Listed(l.id, part)
		if err != nil {
			return err
		}
		for i := range page {
			l.tracked[page[i].Address].flow = flowKeyOf(page[i].Key)
		}
	}
	return nil
}

// forgetAside empties the backlogs of a noisy or closed key, and turns the cursors back so that they find the messages
// again. Dropped messages need a rescan.
func (l *Ledger) forgetAside(a *aside) {
	if !a.rest.empty() {
		a.level.scan = min(a.level.scan, a.rest.least())
	}
	if !a.due.empty() {
		a.level.delays.rewind()
	}
	l.backlogs.clear(&a.rest)
	l.backlogs.clear(&a.due)
	a.dropped = 0
	l.flows.tend(a)
}

// restrained says whether the messages of a key are set aside, because the key is noisy or closed.
func (l *Ledger) restrained(key flowKey, now time.Duration) bool {
	if l.flows == nil || key == 0 {
		return false
	}
	return l.flows.isNoisy(l.flows.byKey[key], l.leased) || l.keyRoom(key, nil, now) == 0
}

// crowded says whether a fair group has used half of its look-ahead. The other half is for quiet keys.
func (l *Ledger) crowded() bool { return len(l.tracked)-l.leased >= lookAhead/2 || l.full() }

// asideRoom is how many messages an aside may track: a page, but no more than its key may take now.
func (l *Ledger) asideRoom(a *aside, now time.Duration) int {
	if l.crowded() {
		return 0
	}
	return min(l.pageSize(), l.keyRoom(a.flow.key, nil, now))
}

// tracksNext says whether an aside tracks one more message that was read, which then needs no second read.
func (l *Ledger) tracksNext(a *aside, now time.Duration) bool {
	return a.listed() == 0 && len(a.entries.items) < l.asideRoom(a, now)
}

// passOver sets aside a message that a cursor has met, if its key is noisy or closed.
func (l *Ledger) passOver(lv *level, d *queue.Deliverable, now time.Duration, stamp queue.Stamp) bool {
	if l.flows == nil {
		return false
	}
	key := flowKeyOf(d.Key)
	if !l.restrained(key, now) || l.tracked[d.Address] != nil {
		return false
	}
	a := l.flows.asideOf(key, lv)
	earlier := !d.Delayed() && a.rest != nil && d.Address < a.rest.head.first // It comes from the wait list.
	if l.tracksNext(a, now) || earlier && !l.crowded() {
		l.admitAside(a, d, now, stamp)
		l.flows.tend(a)
	} else {
		l.list(a, d.Address, d.Delayed())
		l.closeIfSpent(a, now)
	}
	return true
}

// closeIfSpent takes a key out of its level's turns if it may get no message now.
func (l *Ledger) closeIfSpent(a *aside, now time.Duration) bool {
	if !a.closed && l.keyRoom(a.flow.key, nil, now) == 0 {
		l.flows.close(a, l.limits.keyOpensAt(a.flow.key, a.flow.out))
	}
	return a.closed
}

func (l *Ledger) list(a *aside, address queue.Address, delayed bool) {
	to := &a.rest
	if delayed {
		to = &a.due
	}
	if a.dropped > 0 || !l.mayGrow(*to) {
		a.dropped++
		a.level.waits.drop(queue.MaxStamp)
		return
	}
	l.backlogs.push(to, address)
}

// admitAside tracks a message of a noisy or closed key.
func (l *Ledger) admitAside(a *aside, d *queue.Deliverable, now time.Duration, stamp queue.Stamp) {
	if d.HasLease || max(d.Retry.NotBefore, d.VisibleAt) > stamp {
		l.admit(d, false, now, stamp) // its pick sets it aside
		return
	}
	e := l.track(d, stamp)
	e.flow = a.flow.key
	a.entries.push(e)
}

// setAside takes a picked message of a noisy or closed key. A message that was only read ahead goes behind the key's
// backlog. Any other stays tracked while the ledger has room, because a late ack needs its entry.
//
// Beyond half of the look-ahead, retries join the backlog too.
func (l *Ledger) setAside(e *entry, readAhead bool, now time.Duration) {
	lv := l.levelOf(e)
	a := l.flows.asideOf(e.flow, lv)
	if readAhead && l.tracksNext(a, now) || !readAhead && (a.entries.peek() == nil || !l.crowded()) {
		a.entries.push(e)
		return
	}
	if l.untrack(e); e.delayed || e.address < lv.scan { // Otherwise the scan has yet to meet it.
		l.list(a, e.address, e.delayed)
	}
	l.flows.tend(a)
}

// liftAside takes an entry out of what its key has set aside.
func (l *Ledger) liftAside(e *entry) {
	a := l.flows.byKey[e.flow].at(l.levelOf(e))
	a.entries.remove(e)
	l.flows.tend(a)
}

// pickFair is the pick of one level in a fair group.
func (l *Ledger) pickFair(lv *level, now time.Duration, stamp queue.Stamp) (*entry, error) {
	if l.flows.picked = nil; l.flows.passed >= noisyAfter {
		if e, err := l.pickNoisy(lv, now, stamp); e != nil || err != nil {
			return e, err
		}
	}
	for {
		e, readAhead, err := l.pickInOrder(lv, now, stamp)
		switch {
		case err != nil:
			return nil, err
		case e == nil:
			// The cursors may have paused for keys that turn out to be closed.
			e, err = l.pickNoisy(lv, now, stamp)
			l.unread = l.unread || e == nil && stamp != 0 && l.hasUnread(lv, stamp) && l.mayRead(lv, stamp)
			return e, err
		case !l.restrained(e.flow, now):
			return e, nil
		}
		l.setAside(e, readAhead, now)
	}
}

// pickNoisy takes a message of the open noisy key that has the fewest leases.
func (l *Ledger) pickNoisy(lv *level, now time.Duration, stamp queue.Stamp) (*entry, error) {
	for reads := 0; lv.noisy.Len() > 0; {
		a := lv.noisy.peek()
		switch e := a.entries.peek(); {
		case l.closeIfSpent(a, now):
		case e != nil:
			l.lift(e)
			l.flows.picked = e
			return e, nil
		case reads == maxPages: // The backlogs held only finished or retrying messages so far.
			l.unread = true
			return nil, nil
		default:
			if err := l.refill(a, reads > 0, now, stamp); err != nil {
				return nil, err
			}
			reads++
		}
	}
	return nil, nil
}

// refill tracks as much of a backlog as its key may take, and at least one message. It removes from the backlog what
// was finished meanwhile, and with search looks through a whole page for that.
func (l *Ledger) refill(a *aside, search bool, now time.Duration, stamp queue.Stamp) error {
	from, want := &a.due, max(l.asideRoom(a, now), 1)
	if a.due.empty() {
		from = &a.rest
	}
	span := want
	if search {
		span = readAhead
	}
	addresses := (*from).peek(nil, span)
	page, err := l.reader.Listed(l.id, addresses)
	if err != nil {
		return err
	}
	used := 0
	for ; used < len(addresses) && want > 0; used++ {
		if d := findIn(page, addresses[used]); d != nil && l.tracked[d.Address] == nil {
			l.admitAside(a, d, now, stamp)
			want--
		}
	}
	l.backlogs.skip(from, used)
	l.flows.tend(a)
	return nil
}

// describeNoisy adds what was set aside.
func (l *Ledger) describeNoisy(s *GroupStats) {
	s.More = s.More || l.backlogs.lists > 0
	l.flows.each(func(a *aside) {
		if a == a.flow.asides[0] {
			s.NoisyKeys++
		}
	})
}
