package queue

import "github.com/tierq/tierq/queue/store"

// A group recovers a message that it has skipped as a copy, because other groups may still need the original. A mark
// beside the original keeps a repeated recovery from making a second copy.

// maxSweptMarks bounds the marks that one Retention looks at. Part of the format.
const maxSweptMarks = 256

// recoveryMarks counts the marks, and knows where their sweep goes on.
type recoveryMarks struct {
	count   uint64
	sweepAt Address
}

func appendRecoveredKey(dst []byte, a Address, id GroupID) []byte {
	return appendKey2(dst, kindRecovered, uint64(a), uint64(id))
}

// isRecovered says whether a group has got a copy of a message.
func isRecovered(r store.Reader, m *metaValue, a Address, id GroupID) bool {
	if m.recovered.count == 0 {
		return false
	}
	ok, err := r.View(appendRecoveredKey(nil, a, id), func([]byte) error { return nil })
	check(err)
	return ok
}

// mayRecover says whether an earlier filter of a group has skipped a message that the group wants now.
func (h filterHistory) mayRecover(r store.Reader, m *metaValue, g *group, a Address, c *candidate) bool {
	return a <= h.last() && g.matches(g.present, c) && h.refused(g, a, c) && !isRecovered(r, m, a, g.id)
}

// copyFor stores a message again for one group, and marks the original. It returns false if the queue lacks room.
func (e *enqueuer) copyFor(id GroupID, old *StoredMessage, h messageHead) bool {
	m := &e.meta
	if wanted := m.WantedCounters(); overflows(&m.Options, &wanted, 1, h.size) {
		return false
	}
	e.b.Set(appendRecoveredKey(e.key[:0], old.Address, id), nil)
	m.recovered.count++
	m.returnedTo = e.storeAnew(old, h, recipient{id, ^GroupID(0)})
	e.movedHere(old.Address, e.group(id).name, m.Last)
	e.skipFor(m.Last, func(g *group) bool { return g.id != id })
	return true
}

// sweepMarks removes marks whose messages are gone. Messages are deleted in ranges, so their marks cannot go with them.
func (t *tx) sweepMarks() {
	marks := &t.meta.recovered
	if marks.count == 0 {
		return
	}
	if t.meta.Counters.Messages == 0 {
		t.b.DeleteRange([]byte{kindRecovered}, []byte{kindRecovered + 1})
		*marks = recoveryMarks{}
		return
	}
	it := openIter(t.r, appendKey1(nil, kindRecovered, uint64(marks.sweepAt)), []byte{kindRecovered + 1})
	defer it.Close()
	read, stored := 0, false
	for at, ok := Address(0), it.First(); ok; ok = it.Next() {
		if a := Address(be.Uint64(it.Key()[1:])); a != at {
			if read >= maxSweptMarks {
				marks.sweepAt = a
				return
			}
			at, stored = a, t.has(appendMessageKey(t.key[:0], a)) || t.has(appendKey1(t.key[:0], kindParked, uint64(a)))
		}
		if read++; !stored {
			t.b.Delete(it.Key())
			marks.count--
		}
	}
	check(it.Err())
	marks.sweepAt = 0
}

// recoveries checks invariant 17.
func (c *checker) recoveries(groups []*group) {
	var marks uint64
	c.each(kindRecovered, func([]byte, []byte) { marks++ })
	sameCounts(17, tally{"marks of recovered messages", c.meta.recovered.count, marks})
	var entries, owned int
	c.each(kindFormerFilter, func([]byte, []byte) { entries++ })
	for _, g := range groups {
		owned += len(loadFilterHistory(c.snap, g.id))
	}
	invariant(17, entries == owned, "%d former filters belong to no group", entries-owned)
}
