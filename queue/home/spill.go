package home

import (
	"cmp"
	"slices"
	"time"

	"github.com/tierq/tierq/queue"
)

// Messages that wait for a time never stop the cursors. When many are tracked, a *spill* moves them to the wait list of
// their level, and they are read again shortly before their time. DESIGN.md#look-ahead has the reasons.

// busyKey is the number of waiting messages from which a key is better kept: each of its turns would read them all.
const busyKey = 64

// waitBounds bound the memory of waiting messages.
type waitBounds struct {
	spillAfter int // tracked messages and backlogs that have come since the last spill
	listBytes  int // of the backlogs, and of the wait lists
	keys       int // in the wait list of a queue with key order
}

var (
	usualBounds     = waitBounds{spillAfter: 16_384, listBytes: maxBacklogBytes, keys: 1_500_000}
	exhaustedBounds = waitBounds{spillAfter: shortPage, listBytes: 256 << 10, keys: 16_384}
)

func (l *Ledger) waitBounds() waitBounds {
	if l.pressure() == exhausted {
		return exhaustedBounds
	}
	return l.bounds
}

// spills is what the last spill has left.
type spills struct {
	left   int  // of spillLoad, or the least since
	spared bool // some entries, for late acks
}

// spillLoad counts what a spill might free.
func (l *Ledger) spillLoad() int { return len(l.tracked) - l.leased + l.backlogs.lists }

// waiting is what waits for one time: a tracked message with those behind it in its key, or the aside of a closed key.
type waiting struct {
	head  *entry
	aside *aside
	until queue.Stamp
	first queue.Address
	size  int
}

// boundWaiting keeps the waiting messages within their bounds. No picked entry may be outside its structure.
func (l *Ledger) boundWaiting(now time.Duration, stamp queue.Stamp) {
	s, load := &l.spills, l.spillLoad()
	if s.left = min(s.left, load); stamp == 0 {
		return
	}
	bounds := l.waitBounds()
	if load-s.left >= max(bounds.spillAfter, s.left/4) || s.spared && l.full() {
		l.spill(now, stamp)
	}
	for _, lv := range l.levels.inOrder {
		if share := bounds.listBytes / len(l.levels.inOrder); lv.waits.bytes > share {
			lv.waits.shrink(share / 4 * 3)
		}
		if len(lv.waits.keys) > bounds.keys {
			l.narrowKeys(lv)
		}
	}
}

// spill moves what waits for a time to the wait lists, except for the busiest keys.
//
// A spill runs after every 16,384 new entries or backlogs. While memory allows, the entries that a late ack needs stay
// tracked too.
func (l *Ledger) spill(now time.Duration, stamp queue.Stamp) {
	all := l.spillable(now, stamp)
	slices.SortFunc(all, func(a, b waiting) int { return cmp.Or(b.size-a.size, cmp.Compare(a.first, b.first)) })
	for keep := l.waitBounds().spillAfter / 2; keep > 0 && len(all) > 0 && all[0].size >= busyKey; keep-- {
		all = all[1:]
	}
	for _, x := range all {
		if x.aside != nil {
			l.spillAside(x.aside, x.until, stamp)
		} else {
			l.spillHead(x.head, x.until, stamp)
		}
	}
	if l.spills.left = l.spillLoad(); l.keyed && len(l.recheck) > 0 {
		l.levels.at(0).waits.outdate()
	}
}

func (l *Ledger) spillable(now time.Duration, stamp queue.Stamp) (all []waiting) {
	spare := !l.full()
	l.spills.spared = false
	add := func(e *entry, until queue.Stamp) {
		switch c := e.chain; {
		case until <= stamp, c != nil && !l.onlyWaits(c):
		case spare && e.lease.Number != 0:
			l.spills.spared = true
		case c != nil:
			all = append(all, waiting{head: e, until: until, first: e.address, size: c.size + c.rest.count()})
		default:
			all = append(all, waiting{head: e, until: until, first: e.address, size: 1})
		}
	}
	for _, lv := range l.levels.inOrder {
		for _, e := range lv.timed.items {
			add(e, e.wake())
		}
	}
	for _, e := range l.closed.items {
		add(e, openingStamp(e.deadline, now, stamp))
	}
	if l.flows != nil {
		for _, a := range l.flows.closed.items {
			if until := openingStamp(a.opensAt, now, stamp); a.opensAt != never && until > stamp {
				all = append(all, waiting{aside: a, until: until, first: a.first(), size: a.size()})
			}
		}
	}
	return all
}

// openingStamp converts the time at which a key opens. It rounds down, because the key is judged again.
func openingStamp(at, now time.Duration, stamp queue.Stamp) queue.Stamp {
	return stamp + queue.Stamp(max(at-now, 0).Milliseconds())
}

// onlyWaits says whether the state has all that the ledger knows of a key.
func (l *Ledger) onlyWaits(c *chain) bool {
	for e := c.head; e != nil; e = e.next {
		if e.live || e.unmet || !e.resolved() {
			return false
		}
	}
	s := l.levels.at(0).waits.slotOf(c.head.flow)
	return s == nil || s.state != slotWaits // Otherwise another key has the same hash.
}

// spillHead lists a tracked message, and the rest of its key.
func (l *Ledger) spillHead(head *entry, until, stamp queue.Stamp) {
	lv, c := l.levelOf(head), head.chain
	w, tally := &lv.waits, waitTally{first: until, heads: 1}
	if head.place == placeClosed {
		tally.throttled = 1
	}
	var s *waitSlot
	if c != nil && l.awaitsRescan(head.flow) {
		s = w.drop(until)
	} else if s = w.slotFor(until, stamp, head.delayed && !l.keyed); c != nil {
		w.setKey(head.flow, s)
	}
	s.add(tally)
	for e := head; e != nil; e = e.next {
		if e.address < lv.scan || s.delayed { // Otherwise the scan has yet to meet it.
			w.push(s, e.address)
		}
		e.chain = nil
		l.untrack(e)
	}
	if c != nil {
		l.spillBacklog(w, s, &c.rest)
		c.head, c.tail = nil, nil
		delete(l.chains, c.key)
	}
}

// spillAside lists what a closed key has set aside.
func (l *Ledger) spillAside(a *aside, until, stamp queue.Stamp) {
	w := &a.level.waits
	slot := func(delayed bool, n int) *waitSlot {
		s := w.slotFor(until, stamp, delayed)
		s.add(waitTally{first: until, heads: n, throttled: n})
		return s
	}
	if a.dropped > 0 {
		w.drop(until).add(waitTally{first: until, heads: a.dropped, throttled: a.dropped})
		a.dropped = 0
	}
	for e := a.entries.peek(); e != nil; e = a.entries.peek() {
		a.entries.remove(e)
		if l.untrack(e); e.delayed || e.address < a.level.scan {
			w.push(slot(e.delayed, 1), e.address)
		}
	}
	if a.due != nil {
		l.spillBacklog(w, slot(true, a.due.size), &a.due)
	}
	if a.rest != nil {
		l.spillBacklog(w, slot(false, a.rest.size), &a.rest)
	}
	l.flows.tend(a)
}

func (l *Ledger) spillBacklog(w *waitList, s *waitSlot, b **backlog) {
	if *b == nil {
		return
	}
	for rest := **b; !rest.empty(); rest.skipOne() {
		w.push(s, rest.head.first)
	}
	l.backlogs.clear(b)
}

// followsKey lists a message behind the others of its key, if that key is in the wait list or awaits a rescan.
func (l *Ledger) followsKey(d *queue.Deliverable) bool {
	w := &l.levels.at(0).waits
	if !w.inUse() || len(d.Key) == 0 {
		return false
	}
	key := flowKeyOf(d.Key)
	switch s := w.slotOf(key); {
	case !l.keyRange.has(key):
		if d.Address > l.keyRange.last {
			w.drop(0)
		}
	case s == nil:
		return false
	case s.state == slotIsRead:
		w.readKeys[key] = struct{}{}
		return false
	default:
		w.push(s, d.Address)
	}
	return true
}

// isListed says whether unread messages of a key may lie in the wait list, or await a rescan.
func (l *Ledger) isListed(key []byte) bool {
	w := &l.levels.at(0).waits
	return w.inUse() && len(key) > 0 && (w.slotOf(flowKeyOf(key)) != nil || !l.keyRange.has(flowKeyOf(key)))
}

// hurryKey has the listed messages of a key read soon.
func (l *Ledger) hurryKey(key flowKey) {
	w := &l.levels.at(0).waits
	if s := w.slotOf(key); s != nil {
		w.hurry(s)
	} else if !l.keyRange.has(key) {
		w.drop(0)
	}
}

// listedDue says whether the next page of a level comes from its wait list. After each slot the scan has a turn.
func (l *Ledger) listedDue(lv *level, stamp queue.Stamp) bool {
	w := &lv.waits
	if w.reading == nil && (!lv.scansNext || lv.scan > l.lastOf(lv)) {
		w.beginRead(stamp)
	}
	l.rescanIfDue(lv, stamp)
	return w.reading != nil
}

// readListed reads a page of the slot that is due, as the scan would.
func (l *Ledger) readListed(lv *level, now time.Duration, stamp queue.Stamp) error {
	s := lv.waits.reading
	addresses := s.addresses.peek(nil, l.pageSize())
	page, err := l.reader.Listed(l.id, addresses)
	if lv.pages++; err != nil {
		return err
	}
	for _, a := range addresses {
		switch d := findIn(page, a); {
		case d == nil:
		case l.keyed:
			l.scanInOrder(d, now, stamp)
		case !l.passOver(lv, d, now, stamp):
			l.discover(d, now, stamp)
		}
	}
	s.addresses.skip(len(addresses))
	s.heads, s.throttled = min(s.heads, s.addresses.size), min(s.throttled, s.addresses.size)
	if s.addresses.empty() {
		lv.waits.endRead()
		lv.scansNext = true
	}
	return nil
}
