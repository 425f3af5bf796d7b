package cold

import (
	"cmp"
	"sync"
	"time"

	"github.com/tidwall/btree"

	"github.com/tierq/tierq/host/peer"
)

// maxStrikes bounds how often an early wake doubles a replica's idle time.
const maxStrikes = 4

// Table has the notes of a host. A note stays while its replica runs again, until the next one replaces it. Safe for
// concurrent use; nothing else is called under its lock.
type Table struct {
	mu      sync.Mutex
	entries map[uint64]*entry
	changes btree.Map[uint64, *entry] // by entry.number
	last    uint64                    // the number of the latest change
	alarms  *btree.BTreeG[alarm]
	backlog btree.Set[uint64]
}

type entry struct {
	note    Note // without Cold after Drop
	number  uint64
	alarm   alarm
	stopped time.Duration // the uptime at Put
	early   time.Duration // a wake within this time is early
	strikes uint8
	reading sync.RWMutex
}

// alarm is when a shard is looked at for work that is due since an earlier or equal time. Both are Unix times in ms.
type alarm struct{ at, shard, due uint64 }

// NewTable returns an empty table.
func NewTable() *Table {
	earlier := func(a, b alarm) bool { return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.shard, b.shard)) < 0 }
	return &Table{entries: map[uint64]*entry{}, alarms: btree.NewBTreeGOptions(earlier, btree.Options{NoLocks: true})}
}

// Put takes a note at an uptime, and sets its alarm. A wake within early counts as a strike.
func (t *Table) Put(n Note, now, early time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.changeLocked(n)
	e.stopped, e.early = now, early
}

// Recall is Put for a stored note. It does nothing if the table knows the shard.
func (t *Table) Recall(n Note) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.entries[n.Shard] == nil {
		t.changeLocked(n)
	}
}

// Drop says that a replica has stopped, or has not started, for another reason than cold. It returns false if that
// was known.
func (t *Table) Drop(shard uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.entries[shard]; e != nil && !e.note.Cold {
		return false
	}
	t.changeLocked(Note{ShardReport: peer.ShardReport{Shard: shard}})
	return true
}

func (t *Table) changeLocked(n Note) *entry {
	e := t.entries[n.Shard]
	if e == nil {
		e = &entry{}
		t.entries[n.Shard] = e
	}
	t.changes.Delete(e.number)
	t.last++
	e.note, e.number = n, t.last
	t.changes.Set(e.number, e)
	t.setAlarmLocked(e, alarm{n.DueMs, n.Shard, n.DueMs})
	t.backlog.Delete(n.Shard)
	return e
}

// Forget drops all of a deleted shard.
func (t *Table) Forget(shard uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.entries[shard]; e != nil {
		t.changes.Delete(e.number)
		t.alarms.Delete(e.alarm)
		delete(t.entries, shard)
	}
	t.backlog.Delete(shard)
}

// Get returns a shard's note, which lacks Cold after Drop. known is false if the table has neither.
func (t *Table) Get(shard uint64) (n Note, known bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.entries[shard]; e != nil {
		return e.note, true
	}
	return n, false
}

// Page implements peer.Cold.
func (t *Table) Page(after uint64, limit int) (changes []peer.ShardReport, to uint64, more bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	to = after
	t.changes.Ascend(after+1, func(number uint64, e *entry) bool {
		if more = len(changes) == limit; !more {
			changes, to = append(changes, e.note.ShardReport), number
		}
		return !more
	})
	return changes, to, more
}

// Woke takes the uptime at which a replica is woken, waits for the readers of its state, and returns for how long the
// replica was stopped.
func (t *Table) Woke(shard uint64, now time.Duration) (rested time.Duration) {
	t.mu.Lock()
	t.backlog.Delete(shard)
	e := t.entries[shard]
	if e == nil {
		t.mu.Unlock()
		return 0
	}
	if rested = now - e.stopped; rested < e.early {
		e.strikes = min(e.strikes+1, maxStrikes)
	} else {
		e.strikes = 0
	}
	t.mu.Unlock()
	e.reading.Lock()
	defer e.reading.Unlock()
	return rested
}

// Patience is by what a replica's idle time is multiplied: each early wake in a row doubles it.
func (t *Table) Patience(shard uint64) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.entries[shard]; e != nil {
		return 1 << e.strikes
	}
	return 1
}

// Pin keeps Woke waiting until unpin is called.
func (t *Table) Pin(shard uint64) (unpin func()) {
	t.mu.Lock()
	e := t.entries[shard]
	t.mu.Unlock()
	if e == nil {
		return func() {}
	}
	e.reading.RLock()
	return e.reading.RUnlock
}

// SetAlarm has Ring return a noted shard at a time, for work that is due since an earlier or equal time.
func (t *Table) SetAlarm(shard, at, due uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.entries[shard]; e != nil {
		t.setAlarmLocked(e, alarm{at, shard, due})
	}
}

func (t *Table) setAlarmLocked(e *entry, a alarm) {
	t.alarms.Delete(e.alarm)
	if e.alarm = a; a.at != 0 {
		t.alarms.Set(a)
	}
}

// Ring takes the earliest alarm that is not later than now.
func (t *Table) Ring(now uint64) (shard, due uint64, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if a, ok := t.alarms.Min(); ok && a.at <= now {
		t.alarms.Delete(a)
		return a.shard, a.due, true
	}
	return 0, 0, false
}

// Postpone adds a shard to the backlog: its replica must run once, but nobody waits for that.
func (t *Table) Postpone(shard uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.backlog.Insert(shard)
}

// Next takes the first shard of the backlog after a shard, or else the first of all.
func (t *Table) Next(after uint64) (shard uint64, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.backlog.Ascend(after+1, func(next uint64) bool { shard, ok = next, true; return false })
	if !ok {
		shard, ok = t.backlog.Min()
	}
	t.backlog.Delete(shard)
	return shard, ok
}

// Behind counts the backlog.
func (t *Table) Behind() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.backlog.Len()
}
