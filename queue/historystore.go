package queue

import "github.com/tierq/tierq/queue/store"

// A shard stores one history for each group in which a message has failed, until that group finishes the message. A
// message that has come from another queue also has the history that it brought along, until the message is deleted.
// Keys begin with the address, so the oldest messages lose their histories first when the shard has too many.

// maxShardHistoryBytes bounds the charge of a shard's histories. Part of the format.
var maxShardHistoryBytes uint64 = 64 << 20 // tests lower it

const (
	// leastHistoryCharge bounds the number of histories too, and so the work of a command that walks all of them.
	leastHistoryCharge = 256
	// broughtAlong is the group id of the history that a message has brought from another queue.
	broughtAlong GroupID = 0
)

// historyIndex is what the meta record knows of the histories. It is zero if there are none.
type historyIndex struct {
	charge  uint64
	brought uint64 // the number of histories that were brought along
	// All histories lie between these addresses. Other messages thus cost no read, and no search walks over the
	// deletions below.
	from, to Address
}

func (x *historyIndex) mayHave(first, last Address) bool {
	return x.charge != 0 && first <= x.to && last >= x.from
}

func historyCharge(value []byte) uint64 { return uint64(max(len(value), leastHistoryCharge)) }

func appendHistoryKey(dst []byte, a Address, id GroupID) []byte {
	return appendKey2(dst, kindHistory, uint64(a), uint64(id))
}

// addressAndGroup reads the key of a history or of a move.
func addressAndGroup(key []byte) (Address, GroupID) {
	return Address(be.Uint64(key[1:])), GroupID(lastU64(key))
}

func mustDecodeHistory(value []byte) History {
	h, err := DecodeHistory(value)
	if err != nil {
		check(corruptf("history: %v", err))
	}
	return h
}

// storedHistory returns one history in its stored form, or nil.
func storedHistory(r store.Reader, x *historyIndex, a Address, id GroupID) []byte {
	if !x.mayHave(a, a) || id == broughtAlong && x.brought == 0 {
		return nil
	}
	value, _, err := r.Get(appendHistoryKey(nil, a, id))
	check(err)
	return value
}

// wholeHistory returns what a message takes along when it leaves a group: the history that it has brought, and then
// the group's own. Without a group it is only the first.
func wholeHistory(r store.Reader, x *historyIndex, a Address, id GroupID) []byte {
	h := mustDecodeHistory(storedHistory(r, x, a, broughtAlong))
	if id != broughtAlong {
		h.Add(mustDecodeHistory(storedHistory(r, x, a, id)))
	}
	return h.Encode()
}

// recordAttempt adds an attempt to a message's history in a group.
func (t *tx) recordAttempt(g *group, a Address, attempt Attempt) {
	old := storedHistory(t.r, &t.meta.history, a, g.id)
	h := mustDecodeHistory(old)
	attempt.Group = g.name
	h.Attempts = append(h.Attempts, attempt)
	if old != nil {
		t.meta.history.charge -= historyCharge(old)
	}
	t.putHistory(a, g.id, h.Encode())
}

// putHistory stores a history whose key is not charged.
func (t *tx) putHistory(a Address, id GroupID, value []byte) {
	x := &t.meta.history
	if x.charge == 0 {
		x.from, x.to = a, a
	}
	x.charge, x.from, x.to = x.charge+historyCharge(value), min(x.from, a), max(x.to, a)
	if id == broughtAlong {
		x.brought++
	}
	t.b.Set(appendHistoryKey(t.key[:0], a, id), value)
}

// dropHistory removes one history, if there is one.
func (t *tx) dropHistory(a Address, id GroupID) {
	if value := storedHistory(t.r, &t.meta.history, a, id); value != nil {
		t.deleteHistory(appendHistoryKey(t.key[:0], a, id), value)
	}
}

func (t *tx) deleteHistory(key, value []byte) {
	x := &t.meta.history
	if _, id := addressAndGroup(key); id == broughtAlong {
		x.brought--
	}
	if x.charge -= historyCharge(value); x.charge == 0 {
		*x = historyIndex{}
	}
	t.b.Delete(key)
}

// eachHistory calls visit for the histories of first..last until visit returns false.
func (t *tx) eachHistory(first, last Address, visit func(key, value []byte) bool) {
	x := &t.meta.history
	if !x.mayHave(first, last) {
		return
	}
	it := openIter(t.r, appendHistoryKey(nil, max(first, x.from), 0), appendHistoryKey(nil, min(last, x.to)+1, 0))
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		value, err := it.Value()
		if check(err); !visit(it.Key(), value) {
			return
		}
	}
	check(it.Err())
}

// dropHistoriesIf removes those histories of first..last that have ended.
func (t *tx) dropHistoriesIf(first, last Address, ended func(Address, GroupID) bool) {
	t.eachHistory(first, last, func(key, value []byte) bool {
		if ended(addressAndGroup(key)) {
			t.deleteHistory(key, value)
		}
		return true
	})
}

// dropHistoriesTo removes all histories at or below an address.
func (t *tx) dropHistoriesTo(to Address) {
	t.dropHistoriesIf(1, to, func(Address, GroupID) bool { return true })
	if x := &t.meta.history; x.charge != 0 {
		x.from = max(x.from, to+1)
	}
}

// dropBroughtInPlace removes what the messages in place of first..last have brought along. Parked ones stay stored.
func (t *tx) dropBroughtInPlace(first, last Address) {
	if t.meta.history.brought == 0 {
		return
	}
	t.dropHistoriesIf(first, last, func(a Address, id GroupID) bool {
		return id == broughtAlong && !t.has(appendKey1(t.key[:0], kindParked, uint64(a)))
	})
}

// evictHistories removes the histories of the oldest messages until the shard is within its bound. Every command ends
// with it, so it removes at most as much as that command has added, and one history more.
func (t *tx) evictHistories() {
	x := &t.meta.history
	if x.charge <= maxShardHistoryBytes {
		return
	}
	t.eachHistory(1, MaxAddress, func(key, value []byte) bool {
		x.from, _ = addressAndGroup(key)
		t.deleteHistory(key, value)
		return x.charge > maxShardHistoryBytes
	})
}

// HistoryBytes returns how much of its bound a shard's histories use.
func (s *QueueStateMachine) HistoryBytes() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.meta.history.charge
}

// histories checks invariant 18.
func (c *checker) histories() {
	var charge, brought uint64
	x := &c.meta.history
	stored := func(kind byte, id GroupID, a Address) bool {
		ok, err := c.snap.View(appendGroupAddressKey(c.key[:0], kind, id, a), func([]byte) error { return nil })
		check(err)
		return ok
	}
	c.each(kindHistory, func(key, value []byte) {
		a, id := addressAndGroup(key)
		if charge += historyCharge(value); id == broughtAlong {
			brought++
		}
		invariant(18, x.mayHave(a, a), "the history of %s lies outside %s..%s", a, x.from, x.to)
		invariant(18, id == broughtAlong && c.stored.has(a) || stored(kindRetry, id, a) || stored(kindDead, id, a),
			"%s has a history in group %d, and is finished", a, id)
	})
	sameCounts(18, tally{"bytes of histories", x.charge, charge}, tally{"histories brought along", x.brought, brought})
}
