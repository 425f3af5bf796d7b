package home

import (
	"cmp"
	"maps"
	"math/bits"
	"slices"

	"github.com/tierq/tierq/queue"
)

const (
	// slotPrecision: a slot is read at most 1 in 2^slotPrecision of its wait too early.
	slotPrecision = 8
	// slotMessages is the size from which a slot takes no further key.
	slotMessages = 4096
	slotBytes    = 256
	waitKeyBytes = 32
	// rereadPerMs spaces the reads of a whole wait list after purges: one pauses the next by 1 ms for so many messages.
	rereadPerMs = 20
)

// slotName says which messages share a slot.
type slotName struct {
	at      queue.Stamp
	delayed bool // they are in the delayed index
}

// waitTally is what the account knows of messages that the ledger does not track.
type waitTally struct {
	first     queue.Stamp // the earliest time at which one of them may go
	heads     int         // those that wait for no other message
	throttled int         // those of them that wait for a limit or a hold
}

func (t *waitTally) add(o waitTally) {
	t.first, t.heads, t.throttled = min(t.first, o.first), t.heads+o.heads, t.throttled+o.throttled
}

// waitSlot is the addresses of messages that wait for about the same time.
type waitSlot struct {
	slotName
	waitTally
	addresses backlog
	keys      int // that point to it
	state     slotState
	slot      int
}

type slotState uint8

const (
	slotWaits   slotState = iota
	slotIsRead            // the scan pauses meanwhile, so that a key's later messages stay behind those of the slot
	slotDone              // a key that still points to it had no message left
	slotDropped           // it keeps no addresses: the next rescan finds its messages
)

func (s *waitSlot) index() *int { return &s.slot }

// waitList holds the messages of a level that wait for a time and are not tracked, at about two bytes each. With key
// order all unread messages of a listed key are in one slot, in their order.
//
// With key order, the scan appends a waiting key's later messages to that key's slot, and pauses while a slot is read.
// The ledger must therefore know every waiting key: see keyRange.
type waitList struct {
	open    map[slotName]*waitSlot // those that take further keys
	byTime  indexHeap[*waitSlot]
	reading *waitSlot
	bytes   int // of the slots in byTime

	keys      map[flowKey]*waitSlot
	readKeys  map[flowKey]struct{} // met in reading
	staleKeys int                  // that point to a slot that is done

	// dropped stands for all messages that no list has. Its time is when the rescan is due.
	dropped *waitSlot

	rereadAt, rereadFrom queue.Stamp // when all slots are to be read; rereadAt 0: they are up to date
}

func (w *waitList) inUse() bool { return w.byTime.Len() > 0 || w.reading != nil || w.dropped != nil }

// weight is the memory, counted in tracked messages.
func (w *waitList) weight() int { return (w.bytes + len(w.keys)*waitKeyBytes) / entryBytes }

// slotFor returns the slot for messages that wait until a time after stamp.
func (w *waitList) slotFor(until, stamp queue.Stamp, delayed bool) *waitSlot {
	if w.dropped != nil && until >= w.dropped.at && w.dropped.at > stamp {
		return w.dropped
	}
	grain := queue.Stamp(1) << max(bits.Len64(uint64(until-stamp))-1-slotPrecision, 0)
	name := slotName{until - until%grain, delayed}
	if s := w.open[name]; s != nil && s.addresses.size < slotMessages {
		return s
	}
	if w.open == nil {
		w.open = map[slotName]*waitSlot{}
		w.byTime.less = func(a, b *waitSlot) bool { return a.at < b.at }
	}
	s := &waitSlot{slotName: name, waitTally: waitTally{first: until}}
	w.open[name], w.bytes = s, w.bytes+slotBytes
	w.byTime.add(s)
	return s
}

func (w *waitList) push(s *waitSlot, a queue.Address) {
	if s.state == slotWaits {
		before := len(s.addresses.runs)
		s.addresses.push(a)
		w.bytes += len(s.addresses.runs) - before
	}
}

func (w *waitList) remove(s *waitSlot, state slotState) {
	if w.open[s.slotName] == s {
		delete(w.open, s.slotName)
	}
	w.byTime.remove(s)
	s.state, w.bytes = state, w.bytes-slotBytes-len(s.addresses.runs)
}

// drop returns the slot that keeps no addresses, and asks for a rescan at a time or before.
func (w *waitList) drop(until queue.Stamp) *waitSlot {
	if w.dropped == nil {
		w.dropped = &waitSlot{slotName: slotName{at: until}, waitTally: waitTally{first: until}, state: slotDropped}
	}
	w.dropped.at = min(w.dropped.at, until)
	return w.dropped
}

// shrink drops the latest slots until the others fit into some bytes.
func (w *waitList) shrink(bytes int) {
	latest := func(a, b *waitSlot) int { return cmp.Compare(b.at, a.at) }
	for _, s := range slices.SortedFunc(slices.Values(w.byTime.items), latest) {
		if w.bytes <= bytes {
			return
		}
		w.remove(s, slotDropped)
		w.drop(s.at).add(s.waitTally)
		s.addresses = backlog{}
	}
}

// forgetDelayed removes the slots whose messages a sweep of the delayed index finds again.
func (w *waitList) forgetDelayed() {
	for _, s := range slices.Clone(w.byTime.items) {
		if s.delayed {
			w.remove(s, slotDone)
		}
	}
}

// slotOf returns the slot that has the unread messages of a key; nil if none has.
func (w *waitList) slotOf(key flowKey) *waitSlot {
	if s := w.keys[key]; s != nil && s.state != slotDone {
		return s
	}
	return nil
}

func (w *waitList) setKey(key flowKey, s *waitSlot) {
	if w.keys == nil {
		w.keys = map[flowKey]*waitSlot{}
	}
	if old := w.keys[key]; old != nil {
		old.keys--
	}
	w.keys[key] = s
	s.keys++
}

// keepKeys forgets other keys, and gives their memory back.
func (w *waitList) keepKeys(keep func(flowKey) bool) {
	maps.DeleteFunc(w.keys, func(key flowKey, s *waitSlot) bool { return s.state == slotDone || !keep(key) })
	w.keys, w.staleKeys = maps.Collect(maps.All(w.keys)), 0
}

// hurry makes a slot due.
func (w *waitList) hurry(s *waitSlot) {
	switch s.state {
	case slotWaits:
		if w.open[s.slotName] == s {
			delete(w.open, s.slotName)
		}
		s.at = 0
		w.byTime.fix(s)
	case slotDropped:
		w.drop(0)
	}
}

// hurryAll makes everything due, because what the messages wait for may have changed.
func (w *waitList) hurryAll() (messages int) {
	for _, s := range w.byTime.items {
		s.at, messages = 0, messages+s.addresses.size
	}
	if clear(w.open); w.dropped != nil {
		messages += w.drop(0).heads
	}
	return messages
}

// outdate is hurryAll at a bounded rate.
func (w *waitList) outdate() {
	if w.inUse() {
		w.rereadAt = max(w.rereadFrom, 1)
	}
}

// nextAt is when the list has something to read; queue.MaxStamp if never.
func (w *waitList) nextAt() queue.Stamp {
	at := cmp.Or(w.rereadAt, queue.MaxStamp)
	for _, s := range [...]*waitSlot{w.reading, w.byTime.peek(), w.dropped} {
		if s != nil {
			at = min(at, s.at)
		}
	}
	return at
}

// beginRead takes up the next slot that is due, if there is one.
func (w *waitList) beginRead(stamp queue.Stamp) {
	if w.rereadAt != 0 && w.rereadAt <= stamp {
		w.rereadAt, w.rereadFrom = 0, stamp+queue.Stamp(w.hurryAll()/rereadPerMs)
	}
	if s := w.byTime.peek(); s != nil && s.at <= stamp {
		w.remove(s, slotIsRead)
		w.reading, w.readKeys = s, map[flowKey]struct{}{}
	}
}

// endRead forgets the slot that was read, and its keys.
func (w *waitList) endRead() {
	s := w.reading
	w.staleKeys += s.keys // A map does not shrink, so the deleted ones count too.
	for key := range w.readKeys {
		if w.keys[key] == s {
			delete(w.keys, key)
		}
	}
	if s.state, w.reading, w.readKeys = slotDone, nil, nil; w.staleKeys > 0 && w.staleKeys >= len(w.keys) {
		w.keepKeys(func(flowKey) bool { return true })
	}
}

// tally counts the messages whose time may have come, and those that wait for a limit or a hold.
func (w *waitList) tally(stamp queue.Stamp) (due, throttled int) {
	for _, s := range append(slices.Clip(w.byTime.items), w.reading, w.dropped) {
		switch {
		case s == nil:
		case s.first <= stamp:
			due += s.heads
		default:
			throttled += s.throttled
		}
	}
	return due, throttled
}
