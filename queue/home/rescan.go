package home

import (
	"math"

	"github.com/tierq/tierq/queue"
)

// Messages for which no list has room are dropped from memory. When the first of them may go, a *rescan* empties the
// level's lists and starts its cursors from the beginning.

// keyRange is the hashes of the keys that a ledger with key order serves. If more keys wait than it can list, it serves
// one range after the other, with a rescan for each. The zero value has all keys.
type keyRange struct {
	below, above flowKey       // how many hashes are left out at each end
	last         queue.Address // the ranges of this round together cover the messages up to here
}

func (r keyRange) has(key flowKey) bool { return key >= r.below && key <= math.MaxUint64-r.above }

// narrowKeys leaves the upper half of the range to a later rescan.
func (l *Ledger) narrowKeys(lv *level) {
	r := &l.keyRange
	if *r == (keyRange{}) {
		r.last = l.lastOf(lv)
	}
	r.above += (math.MaxUint64 - r.above - r.below) / 2
	lv.waits.keepKeys(r.has)
	lv.waits.drop(queue.MaxStamp)
}

// awaitsRescan says whether the cursors drop the further messages of a key, in a queue with key order.
func (l *Ledger) awaitsRescan(key flowKey) bool {
	s := l.levels.at(0).waits.slotOf(key)
	return s != nil && s.state == slotDropped || !l.keyRange.has(key)
}

// dropKey leaves the unread messages of a key to a rescan, which is due at a time or when the key's chain has run out.
func (l *Ledger) dropKey(key []byte, at queue.Stamp) {
	w := &l.levels.at(0).waits
	w.setKey(flowKeyOf(key), w.drop(at))
}

// mayGrow says whether a backlog takes another address. Beyond the bound only the smaller ones do, so that a stuck key
// does not cost the others a rescan for each message.
func (l *Ledger) mayGrow(b *backlog) bool {
	most := l.waitBounds().listBytes
	return b == nil || l.backlogs.bytes < most || len(b.runs) <= most/8/l.backlogs.lists
}

// rescanIfDue starts a rescan, once the cursors have passed all that was there when it became due. Later messages would
// otherwise never be read.
func (l *Ledger) rescanIfDue(lv *level, stamp queue.Stamp) {
	w := &lv.waits
	if w.dropped == nil || w.dropped.at > stamp && l.keyRange.above == 0 {
		return
	}
	passed := &lv.rescanAfter
	if *passed == (queue.DelayedKey{}) {
		*passed = queue.DelayedKey{VisibleAt: stamp, Address: l.lastOf(lv)}
	}
	dueRead := l.keyed || max(lv.delays.at, lv.delays.after.VisibleAt) > passed.VisibleAt
	if lv.scan <= passed.Address || !dueRead {
		return
	}
	if l.keyRange.above == 0 {
		l.rescan(lv)
		return
	}
	// The round goes on, and the next one is due when a key of this range may go.
	next, r := w.nextAt(), l.keyRange
	if len(l.dry) > 0 {
		next = 0
	}
	l.rescan(lv)
	l.keyRange = keyRange{below: math.MaxUint64 - r.above + 1, last: r.last}
	w.drop(next)
}

// rescan empties the lists of a level, and turns its cursors back.
func (l *Ledger) rescan(lv *level) {
	l.forgetChains()
	l.flows.each(func(a *aside) {
		if a.level == lv {
			l.forgetAside(a)
		}
	})
	lv.waits, l.keyRange = waitList{rereadFrom: lv.waits.rereadFrom}, keyRange{}
	lv.scan, lv.rescanAfter = l.levels.first, queue.DelayedKey{}
	l.backlogEnd = l.lastOf(lv)
	lv.delays.rewind()
}

// rescanListed empties all wait lists.
func (l *Ledger) rescanListed() {
	for _, lv := range l.levels.inOrder {
		if lv.waits.inUse() {
			l.rescan(lv)
		}
	}
}
