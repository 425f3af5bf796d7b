package home

import (
	"cmp"
	"time"

	"github.com/tierq/tierq/queue"
)

// Where messages come from. Without key order a level has two sources: the delayed index by due time (due.go), and the
// scan of all other messages, parked or in place, in address order. With key order one scan reads everything in address
// order, delayed ones too, since a delayed head blocks its key.

const (
	// newestSpan is how many of the newest messages are read first while a scan crosses what cannot go.
	newestSpan = 4 * readAhead
	// behindAfter is after how many pages without a message a cursor is behind. Scout moves it on from there, and
	// receives take what else is ready.
	behindAfter = maxPages / 2
	// scoutPages is how many pages a scout reads at once. The group's calls wait meanwhile.
	scoutPages = 2
)

// pick takes the next message that may be handed out now out of its structure; nil if there is none. The highest
// priority goes first. In a level, messages that were given back or failed go first, by not-before and address, then
// delayed ones that are due, then fresh ones.
//
// It reads a bounded number of pages; unread says that it stopped there, and the caller should come again.
func (l *Ledger) pick(now time.Duration, stamp queue.Stamp) (*entry, error) {
	l.unread, l.picked = false, now
	l.limits.store.follow(moment{now, stamp})
	l.reopen(now)
	l.boundWaiting(now, stamp)
	for range maxPages * readAhead {
		admitted := l.admitSuspect(now)
		switch e, err := l.pickOfLevels(now, stamp); {
		case err != nil, e == nil && !admitted, e != nil && l.suspects.mayGo(e, now):
			return e, err
		case e != nil && e.expiresAt != 0 && e.expiresAt <= stamp: // Its load drops it.
			return e, nil
		case e != nil:
			l.holdBack(e, now, stamp)
		}
	}
	l.unread = true
	return nil, nil
}

// pickOfLevels is pick without regard to suspects.
func (l *Ledger) pickOfLevels(now time.Duration, stamp queue.Stamp) (e *entry, err error) {
	for _, lv := range l.levels.inOrder {
		if l.flows != nil {
			e, err = l.pickFair(lv, now, stamp)
		} else {
			e, err = l.pickOpen(lv, now, stamp)
		}
		if e != nil || err != nil {
			return e, err
		}
	}
	return nil, l.limits.store.failure()
}

// pickOpen is the pick of one level in a group that is not fair. With key order it passes the heads of closed keys.
func (l *Ledger) pickOpen(lv *level, now time.Duration, stamp queue.Stamp) (*entry, error) {
	for {
		e, _, err := l.pickInOrder(lv, now, stamp)
		if e == nil || e.chain == nil || l.keyRoom(e.flow, e.chain, now) > 0 {
			return e, err
		}
		e.deadline = l.limits.keyOpensAt(e.flow, e.chain.out)
		if l.series.closes(e.flow, now) {
			e.deadline = l.series.until
		}
		l.closed.push(e)
	}
}

// pickInOrder is the pick of one level without regard to noisy and closed keys. readAhead says that the message comes
// from a buffer.
func (l *Ledger) pickInOrder(lv *level, now time.Duration, stamp queue.Stamp) (e *entry, readAhead bool, err error) {
	for pages := 0; ; pages++ {
		if err := l.readDue(lv, now, stamp); err != nil {
			return nil, false, err
		}
		if e := lv.timed.peek(); e != nil && e.wake() <= stamp && !l.hadItsTurn(e) {
			lv.timed.remove(e)
			return e, false, nil
		}
		if e := lv.due.pop(); e != nil {
			return e, true, nil
		}
		if e := lv.fresh.pop(); e != nil {
			return e, true, nil
		}
		if pages == maxPages {
			l.unread = true
			return nil, false, nil
		}
		if more, err := l.readAhead(lv, now, stamp); err != nil || !more {
			return nil, false, err
		}
	}
}

// ready says whether take would find something. It may read ahead.
func (l *Ledger) ready(now time.Duration, stamp queue.Stamp) (bool, error) {
	e, err := l.peek(now, stamp)
	return e != nil && l.limits.room(now) > 0, err
}

// peek finds the message that goes next, whatever the group's rate says. It may read ahead.
func (l *Ledger) peek(now time.Duration, stamp queue.Stamp) (*entry, error) {
	l.beginTake(now)
	e, err := l.pick(now, stamp)
	if e != nil {
		l.putBack(e)
	}
	return e, err
}

// putBack undoes a pick: the message is the next one again.
func (l *Ledger) putBack(e *entry) { l.requeue(e, e.notBefore) }

// full says whether the look-ahead is used up.
func (l *Ledger) full() bool {
	met := len(l.tracked) - l.unmet // unmet entries wait for the scan, so they must not stop it
	return met-l.leased >= lookAhead || met >= shortPage && l.pressure() == exhausted
}

// fullAt says whether a level may track no more. Each of several levels may always track a page.
func (l *Ledger) fullAt(lv *level) bool {
	return l.full() && (len(l.levels.inOrder) == 1 || lv.waiting() >= l.pageSize())
}

// mayRead says whether a level's cursors may go on. They never pause for messages that wait, and a level
// without backlogs is not held up by those of others.
func (l *Ledger) mayRead(lv *level, stamp queue.Stamp) bool {
	lists := l.backlogs.lists
	listsFull := lists >= maxBacklogBytes/flowBytes || lists >= shortPage && l.pressure() == exhausted
	return !l.fullAt(lv) && (!listsFull || !l.keyed && lv.asides == 0) ||
		stamp != 0 && !lv.hasReady(stamp) && !l.overBudget()
}

// overBudget says whether the ledger's leases are all that an exhausted budget leaves to it.
func (l *Ledger) overBudget() bool { return l.leased >= shortPage && l.pressure() == exhausted }

// hasUnread says whether a cursor or the wait list of a level has something to read.
func (l *Ledger) hasUnread(lv *level, stamp queue.Stamp) bool {
	return lv.scan <= l.lastOf(lv) || !l.keyed && stamp >= lv.delays.at || stamp >= lv.waits.nextAt()
}

// readAhead reads one more page for a receive; false when there is nothing to read now.
func (l *Ledger) readAhead(lv *level, now time.Duration, stamp queue.Stamp) (bool, error) {
	if len(l.dry) > 0 {
		return true, l.refillDry(now, stamp)
	}
	listed, last := l.listedDue(lv, stamp), l.lastOf(lv)
	switch {
	case lv.scan > last && !listed:
		return false, nil
	case l.newestDue(lv, last):
		return true, l.readNewest(lv, last, now, stamp)
	case !l.mayRead(lv, stamp):
		return false, nil
	case l.behind(lv, last), lv.asides > 0 && lv.pages >= maxPages, l.keyed && lv.pages >= lookAheadKeyed/readAhead:
		l.unread = true
		return false, nil
	case listed:
		return true, l.readListed(lv, now, stamp)
	}
	return true, l.readScan(lv, last, now, stamp)
}

// behind says whether a level's scan crosses many messages that cannot go, as at a new home.
//
// Meanwhile the level reads the newest messages first, and lower priorities are served. This brief priority inversion
// keeps receives from stalling at a new home.
func (l *Ledger) behind(lv *level, last queue.Address) bool {
	return !l.keyed && (lv.priority > 0 || lv.crossing()) && lv.barren >= behindAfter && lv.scan+newestSpan < last
}

// readScan reads the next page in address order. last was assigned, and is visible, before the read.
func (l *Ledger) readScan(lv *level, last queue.Address, now time.Duration, stamp queue.Stamp) error {
	page, next, err := l.scanPage(lv, lv.scan)
	if err != nil {
		return err
	}
	had, crosses := lv.fresh.size, l.crossesKeys(lv)
	if crosses {
		if err := l.limits.loadClosed(bucketsPerMessage*len(page), l.waitBounds().keys); err != nil {
			return err
		}
	}
	lv.scansNext = false
	for i := range page {
		switch d := &page[i]; {
		case crosses && l.listHead(&lv.waits, d, now, stamp):
		case l.keyed:
			l.scanInOrder(d, now, stamp)
		case d.Priority == lv.priority && !d.Delayed() && !l.passOver(lv, d, now, stamp):
			l.discover(d, now, stamp)
		}
		last = max(last, page[i].Address)
	}
	switch lv.scan = max(cmp.Or(next, last+1), lv.scan); {
	case lv.fresh.size > had:
		lv.barren = 0
	case next == 0:
		lv.barren = 1
	default:
		lv.barren++
	}
	if lv.scan > l.backlogEnd {
		l.limits.store.closed = closedKeys{}
	}
	return nil
}

// scanPage reads from an address on. Without key order the page may leave out delayed messages and other priorities.
func (l *Ledger) scanPage(lv *level, from queue.Address) ([]queue.Deliverable, queue.Address, error) {
	switch lv.pages++; {
	case l.keyed:
		return l.reader.Deliverables(l.id, from, l.pageSize(), true)
	case lv.priority > 0:
		return l.reader.Prioritized(l.id, lv.priority, from, l.pageSize())
	}
	return l.reader.Undelayed(l.id, from, l.pageSize())
}

// newestDue says whether the newest messages should be read before the next page of the scan.
func (l *Ledger) newestDue(lv *level, last queue.Address) bool {
	return (lv.asides > 0 && lv.barren > 0 || l.behind(lv, last)) && lv.fresh.size == 0 && lv.pages < maxPages &&
		lv.scan+newestSpan < last && lv.newest <= last && !l.fullAt(lv)
}

// readNewest tracks the messages of quiet keys in a page of the newest ones. The scan comes to that page later, so
// what is skipped here is not lost.
//
// A new home thus serves new messages of quiet keys at once.
func (l *Ledger) readNewest(lv *level, last queue.Address, now time.Duration, stamp queue.Stamp) error {
	page, next, err := l.scanPage(lv, max(lv.newest, last-newestSpan+1))
	if err != nil {
		return err
	}
	for i := range page {
		if d := &page[i]; d.Priority == lv.priority && !d.Delayed() && !l.restrained(flowKeyOf(d.Key), now) {
			l.discover(d, now, stamp)
		}
	}
	lv.newest = cmp.Or(next, last+1)
	return nil
}

// scout does between receives the reads that they have left: it refills keys, and moves the cursors on that cross what
// cannot go. It says whether it has read anything.
func (l *Ledger) scout(now time.Duration, stamp queue.Stamp) (read bool, err error) {
	for _, lv := range l.levels.inOrder {
		lv.pages = 0
	}
	for pages := 0; pages < scoutPages && stamp != 0; pages++ {
		l.boundWaiting(now, stamp)
		if more, err := l.scoutPage(now, stamp); err != nil || !more {
			return read && err == nil, err
		}
		read = true
	}
	return read, nil
}

func (l *Ledger) scoutPage(now time.Duration, stamp queue.Stamp) (bool, error) {
	if len(l.dry) > 0 {
		return true, l.refillDry(now, stamp)
	}
	for _, lv := range l.levels.inOrder {
		last := l.lastOf(lv)
		crosses := lv.asides > 0 && (lv.fresh.size == 0 || lv.barren > 0) || l.behind(lv, last)
		switch {
		case l.newestDue(lv, last):
			return true, l.readNewest(lv, last, now, stamp)
		case l.dueBehind(lv) && stamp >= lv.delays.at && l.mayRead(lv, stamp):
			return true, l.readDuePage(lv, now, stamp)
		case lv.waits.inUse() && lv.fresh.size == 0 && l.mayRead(lv, stamp) && l.listedDue(lv, stamp):
			return true, l.readListed(lv, now, stamp)
		case crosses && lv.scan <= last && l.mayRead(lv, stamp):
			return true, l.readScan(lv, last, now, stamp)
		}
	}
	return false, nil
}

// nextReady is when, as a stamp, the next message of a level becomes deliverable that is not yet; queue.MaxStamp if
// none is known.
func (l *Ledger) nextReady(lv *level, stamp queue.Stamp) queue.Stamp {
	next := queue.MaxStamp
	if e := lv.timed.peek(); e != nil {
		next = e.wake()
	}
	if !l.keyed && l.mayRead(lv, stamp) {
		next = min(next, lv.delays.at)
	}
	if l.mayRead(lv, stamp) {
		next = min(next, lv.waits.nextAt())
	}
	return next
}
