package home

import (
	"math"
	"time"

	"github.com/tierq/tierq/queue"
)

// Where messages come from. Without key order there are two sources: the delayed index by due time, and the scan of all
// other messages, parked or in place, in address order. With key order one scan reads everything in address order,
// delayed ones too, since a delayed head blocks its key.

// pick takes the next message that may be handed out now out of its structure; nil if there is none. Messages that
// were given back or failed go first, by not-before and address, then delayed ones that are due, then fresh ones.
//
// It reads a bounded number of pages; unread says that it stopped there, and the caller should come again.
func (l *Ledger) pick(now time.Duration, stamp queue.Stamp) (*entry, error) {
	l.unread, l.picked = false, now
	if l.flows != nil {
		return l.pickFair(now, stamp)
	}
	return l.pickInOrder(now, stamp)
}

// pickInOrder is pick without regard to noisy keys.
func (l *Ledger) pickInOrder(now time.Duration, stamp queue.Stamp) (*entry, error) {
	for pages := 0; ; pages++ {
		if e := l.timed.peek(); e != nil && e.wake() <= stamp && !l.hadItsTurn(e) {
			l.timed.remove(e)
			return e, nil
		}
		if err := l.readDue(now, stamp); err != nil {
			return nil, err
		}
		if e := l.due.pop(); e != nil {
			return e, nil
		}
		if e := l.fresh.pop(); e != nil {
			return e, nil
		}
		if l.unread = pages == maxPages; l.unread {
			return nil, nil
		}
		if more, err := l.readAhead(now, stamp); err != nil || !more {
			return nil, err
		}
	}
}

// ready says whether pick would find something. It may read ahead.
func (l *Ledger) ready(now time.Duration, stamp queue.Stamp) (bool, error) {
	l.pages = 0
	e, err := l.pick(now, stamp)
	if e != nil {
		l.putBack(e)
	}
	return e != nil, err
}

// putBack undoes a pick: the message is the next one again.
func (l *Ledger) putBack(e *entry) { l.requeue(e, e.notBefore) }

// full says whether the look-ahead is used up.
func (l *Ledger) full() bool {
	bound := lookAhead
	if l.keyed {
		bound = lookAheadKeyed
	}
	met := len(l.tracked) - l.unmet // unmet entries wait for the scan, so they must not stop it
	return met-l.leased >= bound || met >= shortPage && l.pressure() == exhausted
}

// readAhead reads one more page of the scan; false when there is nothing to read now.
func (l *Ledger) readAhead(now time.Duration, stamp queue.Stamp) (bool, error) {
	if l.full() {
		return false, nil
	}
	last := queue.Address(l.marks.last.Load())
	if l.newestDue(last) {
		return true, l.readNewest(last, now, stamp)
	}
	if l.scan <= last && l.mayPassNoisy() {
		return true, l.readScan(last, now, stamp)
	}
	return false, nil
}

// readScan reads the next page in address order. last was assigned, and is visible, before the read.
func (l *Ledger) readScan(last queue.Address, now time.Duration, stamp queue.Stamp) error {
	l.pages++
	page, next, err := l.scanPage(l.scan)
	if err != nil {
		return err
	}
	had := l.fresh.size
	for i := range page {
		if l.keyed || !page[i].Delayed() && !l.passOver(&page[i], now, stamp) {
			l.discover(&page[i], now, stamp)
		}
		last = max(last, page[i].Address)
	}
	if next == 0 {
		next = last + 1
	}
	if l.scan = max(next, l.scan); l.flows != nil {
		l.flows.barren = l.fresh.size == had
	}
	return nil
}

// undelayed is a reader that skips delayed messages without reading them; *queue.QueueStateMachine is one.
type undelayed interface {
	Undelayed(id queue.GroupID, from queue.Address, limit int) ([]queue.Deliverable, queue.Address, error)
}

// scanPage reads from an address on. Without key order the page may leave out delayed messages.
func (l *Ledger) scanPage(from queue.Address) ([]queue.Deliverable, queue.Address, error) {
	if r, ok := l.reader.(undelayed); ok && !l.keyed {
		return r.Undelayed(l.id, from, l.pageSize())
	}
	return l.reader.Deliverables(l.id, from, l.pageSize(), true)
}

// readDue reads delayed messages that have become due into their buffer, when it is empty.
func (l *Ledger) readDue(now time.Duration, stamp queue.Stamp) error {
	if l.keyed || l.due.size > 0 {
		return nil
	}
	l.noteDelayed()
	if l.sweep && l.dueAt > stamp && now >= l.sweepFrom {
		l.beginSweep(now)
	}
	for stamp >= l.dueAt && l.due.size == 0 && !l.full() {
		if l.hasNoisy() && (l.pages >= maxPages/2 || l.crowded()) { // the scan keeps the other pages and entries
			return nil
		}
		l.pages++
		if err := l.readDuePage(now, stamp); err != nil {
			return err
		}
	}
	return nil
}

// noteDelayed takes up a change of the delayed index. A message is put there only if it is due later than the
// shard's clock at its apply, so a new entry may lie behind the cursor, but not behind the clock as it was before
// the last read. A rescheduled one may lie anywhere: for it the due part is read again, at a bounded rate.
func (l *Ledger) noteDelayed() {
	seen := l.marks.delayed.Load()
	if seen == l.dueSeen {
		return
	}
	l.dueSeen, l.dueAt, l.sweep = seen, 0, true
	if l.dueAfter.VisibleAt > l.clockSeen {
		l.dueAfter = queue.DelayedKey{VisibleAt: l.clockSeen, Address: queue.MaxAddress}
	}
}

func (l *Ledger) beginSweep(now time.Duration) {
	l.sweep = false
	l.sweepFrom = now + sweepEvery + time.Duration(l.swept)*time.Millisecond
	l.dueAfter, l.dueAt, l.swept = queue.DelayedKey{}, 0, 0
}

func (l *Ledger) readDuePage(now time.Duration, stamp queue.Stamp) error {
	clock, size := l.reader.Meta().Clock, l.pageSize()
	keys, err := l.reader.Due(l.dueAfter, stamp, size)
	if err != nil {
		return err
	}
	for _, k := range keys {
		if err := l.takeDue(k.Address, now, stamp); err != nil {
			return err
		}
		l.dueAfter = k
	}
	l.clockSeen = clock
	l.swept += len(keys)
	if len(keys) == size {
		return nil
	}
	next, any, err := l.reader.NextDue(l.dueAfter)
	if err != nil {
		return err
	}
	if l.dueAt = math.MaxUint64; any {
		l.dueAt = max(next, stamp+1) // what has become due during this read is met by the next change mark
	}
	return nil
}

// takeDue buffers a delayed message that is due, if this group still has to do with it.
func (l *Ledger) takeDue(a queue.Address, now time.Duration, stamp queue.Stamp) error {
	if l.tracked[a] != nil || a <= l.start {
		return nil
	}
	page, _, err := l.reader.Deliverables(l.id, a, 1, true)
	if err != nil || len(page) == 0 || page[0].Address != a {
		return err
	}
	e := l.discover(&page[0], now, stamp)
	if e != nil && e.place == placeFresh { // in the order of its due time, not behind what was read ahead
		l.fresh.items = l.fresh.items[:len(l.fresh.items)-1]
		l.fresh.size--
		l.due.push(e)
	}
	return nil
}

// nextReady is when, as a stamp, the next message becomes deliverable that is not yet; math.MaxUint64 if none is
// known.
func (l *Ledger) nextReady() queue.Stamp {
	next := queue.Stamp(math.MaxUint64)
	if e := l.timed.peek(); e != nil {
		next = e.wake()
	}
	if !l.keyed && !l.full() && !(l.hasNoisy() && l.crowded()) {
		next = min(next, l.dueAt)
	}
	return next
}
