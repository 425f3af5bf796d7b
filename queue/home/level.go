package home

import (
	"cmp"
	"slices"
	"time"

	"github.com/tierq/tierq/queue"
)

// level is the waiting messages of one priority, and the two cursors that find more of them. A ledger has a level for
// each priority that its queue has used. With key order it has only level 0.
//
// Priority 0 scans all messages, and skips those of other priorities.
type level struct {
	priority uint8

	timed entryHeap // by (not-before, address): heads of keys, retrying, given back
	fresh buffer    // read ahead, in address order
	due   buffer    // delayed messages that are due, in (visible-at, address) order

	asides int               // keys that have set messages aside here
	noisy  indexHeap[*aside] // those of them that are not known to be closed

	scan   queue.Address // everything below was read
	last   queue.Address // the greatest address of the priority, as of the last take; level 0 goes by the marks
	newest queue.Address // the read of the newest messages goes on here
	pages  int           // read since the last take began
	barren int           // pages of the scan in a row that brought nothing fresh
	delays dueCursor

	waits       waitList
	scansNext   bool             // a slot of waits was read since the last page of the scan
	rescanAfter queue.DelayedKey // what the two cursors must pass before a rescan that is due
}

// waiting counts the tracked messages that are ready or wait for a time.
func (lv *level) waiting() int { return len(lv.timed.items) + lv.fresh.size + lv.due.size }

// crossing says whether the cursors of a queue without key order may meet many messages that cannot go.
func (lv *level) crossing() bool {
	return lv.asides > 0 || lv.waits.inUse() || len(lv.timed.items) >= usualBounds.spillAfter
}

// hasReady says whether a tracked message or an open key could go without a read of the cursors.
func (lv *level) hasReady(stamp queue.Stamp) bool {
	e := lv.timed.peek()
	return e != nil && e.wake() <= stamp || lv.fresh.size > 0 || lv.due.size > 0 || lv.noisy.Len() > 0
}

// levels is the levels of a ledger.
type levels struct {
	byPriority [queue.MaxPriority + 1]*level
	inOrder    []*level      // the highest priority first
	first      queue.Address // the scan of a new level begins here
	seen       queue.Address // the shard's last address when the levels were last compared with the state
}

// at finds or makes the level of a priority.
func (s *levels) at(priority uint8) *level {
	if lv := s.byPriority[priority]; lv != nil {
		return lv
	}
	lv := &level{priority: priority, scan: s.first, timed: entryHeap{less: byNotBefore, place: placeTimed}}
	lv.noisy.less = byLeases
	s.byPriority[priority] = lv
	// A walk over the levels may be under way, so their slice is replaced.
	s.inOrder = slices.SortedFunc(slices.Values(append(slices.Clone(s.inOrder), lv)),
		func(a, b *level) int { return cmp.Compare(b.priority, a.priority) })
	return lv
}

func (l *Ledger) levelOf(e *entry) *level { return l.levels.byPriority[e.priority] }

// priorityOf is the level of a stored message. A queue with key order that was restored from one without may hold
// priorities, and ignores them.
func (l *Ledger) priorityOf(stored uint8) uint8 {
	if l.keyed {
		return 0
	}
	return stored
}

// lastOf is the greatest address that a level's scan must reach.
func (l *Ledger) lastOf(lv *level) queue.Address {
	if lv.priority == 0 {
		return queue.Address(l.marks.last.Load())
	}
	return lv.last
}

// beginTake takes up new priorities and the number of partitions, and gives each level its pages.
func (l *Ledger) beginTake(now time.Duration) {
	if last := queue.Address(l.marks.last.Load()); last != l.levels.seen || l.cfg.Limits.Rate.Count != 0 {
		meta := l.reader.Meta()
		l.levels.seen = last
		for priority, a := range &meta.LastOfPriority {
			if a >= l.levels.first && !l.keyed {
				l.levels.at(uint8(priority)).last = a
			}
		}
		l.limits.place(&meta, now)
	}
	for _, lv := range l.levels.inOrder {
		lv.pages = 0
	}
}
