package home

import (
	"math"
	"slices"
	"time"

	"github.com/tierq/tierq/queue"
)

// dueCursor is how far a level has read the delayed index.
type dueCursor struct {
	after     queue.DelayedKey // the index was read up to here
	at        queue.Stamp      // nothing more is due before it
	seen      uint64           // marks.delayed as of the last read
	clockSeen queue.Stamp      // the shard's clock before that read
	barren    int              // pages in a row that brought nothing, while more was due
	sweep     bool             // the whole due part of the index is to be read again
	sweepFrom time.Duration    // not before
	swept     int              // entries passed since the last sweep began
}

func (c *dueCursor) rewind() { c.after, c.at = queue.DelayedKey{}, 0 }

// note takes up a change of the delayed index. A message is put there only if it is due later than the shard's clock at
// its apply, so a new entry may lie behind the cursor, but not behind the clock as it was before the last read. A
// rescheduled one may lie anywhere: for it the due part is read again, at a bounded rate.
func (c *dueCursor) note(mark uint64) {
	if mark == c.seen {
		return
	}
	c.seen, c.at, c.sweep = mark, 0, c.after != queue.DelayedKey{}
	if c.after.VisibleAt > c.clockSeen {
		c.after = queue.DelayedKey{VisibleAt: c.clockSeen, Address: queue.MaxAddress}
	}
}

// readDue reads delayed messages that have become due into their buffer, when it is empty.
func (l *Ledger) readDue(lv *level, now time.Duration, stamp queue.Stamp) error {
	if l.keyed || lv.due.size > 0 {
		return nil
	}
	c := &lv.delays
	c.note(l.marks.delayed.Load())
	if c.sweep && c.at > stamp && now >= c.sweepFrom {
		l.beginSweep(lv, now)
	}
	for stamp >= c.at && lv.due.size == 0 && l.mayRead(lv, stamp) {
		if l.dueBehind(lv) {
			l.unread = true
			return nil
		}
		if err := l.readDuePage(lv, now, stamp); err != nil {
			return err
		}
	}
	return nil
}

// dueBehind says whether a level's cursor crosses many due messages of other priorities, or that cannot go.
func (l *Ledger) dueBehind(lv *level) bool {
	return lv.delays.barren >= behindAfter && (len(l.levels.inOrder) > 1 || lv.crossing())
}

// beginSweep reads the due part of the index again. The sweep finds what the level's keys have listed, too.
func (l *Ledger) beginSweep(lv *level, now time.Duration) {
	c := &lv.delays
	c.sweep, c.sweepFrom, c.swept = false, now+sweepEvery+time.Duration(c.swept)*time.Millisecond, 0
	c.rewind()
	lv.waits.forgetDelayed()
	l.flows.each(func(a *aside) {
		if a.level == lv {
			l.backlogs.clear(&a.due)
			l.flows.tend(a)
		}
	})
}

func (l *Ledger) readDuePage(lv *level, now time.Duration, stamp queue.Stamp) error {
	c, clock := &lv.delays, l.reader.Meta().Clock
	c.note(l.marks.delayed.Load())
	page, err := l.reader.DueOf(lv.priority, c.after, stamp, l.pageSize())
	if err != nil {
		return err
	}
	if err := l.takeDue(lv, page.Addresses, now, stamp); err != nil {
		return err
	}
	c.after, c.at, c.clockSeen, c.swept = page.After, page.Next, clock, c.swept+page.Passed
	if page.Next == queue.MaxStamp {
		c.at = math.MaxUint64
	}
	if c.barren++; lv.due.size > 0 || c.at > stamp {
		c.barren = 0
	}
	return nil
}

// takeDue buffers delayed messages that are due, if this group still has to do with them.
func (l *Ledger) takeDue(lv *level, due []queue.Address, now time.Duration, stamp queue.Stamp) error {
	due = slices.DeleteFunc(due, func(a queue.Address) bool { return l.tracked[a] != nil || a <= l.start })
	if len(due) == 0 {
		return nil
	}
	page, err := l.reader.Listed(l.id, due)
	if err != nil {
		return err
	}
	for _, a := range due {
		d := findIn(page, a)
		if d == nil || d.Priority != lv.priority || l.passOver(lv, d, now, stamp) {
			continue
		}
		if e := l.discover(d, now, stamp); e != nil && e.place == placeFresh {
			// It goes in the order of its due time, not behind what was read ahead.
			lv.fresh.items = lv.fresh.items[:len(lv.fresh.items)-1]
			lv.fresh.size--
			lv.due.push(e)
		}
	}
	return nil
}
