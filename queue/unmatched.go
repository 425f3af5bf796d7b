package queue

import "github.com/tierq/tierq/queue/store"

// From LevelKeep on, a work queue keeps the messages that no group's filter matches. Such a message stays where it is,
// and gets an entry in the unmatched index. The line and collection pass over indexed messages, so a new or reset group
// finds them like any other. This file has the index; DESIGN.md#unmatched-messages has the reasons.

const unmatchedFormat = 1

// UnmatchedCounts are the stored messages that no group's filter matches.
type UnmatchedCounts struct {
	// Messages and Bytes count against no limit, and are evicted by age and size.
	Messages, Bytes uint64
	// Letters are dead letters. They count like wanted messages, and are never evicted.
	Letters uint64
}

// Total counts messages and letters.
func (c UnmatchedCounts) Total() uint64 { return c.Messages + c.Letters }

// Charge is the space of the evictable messages, as a byte quota and KeepUnmatchedBytes count it.
func (c UnmatchedCounts) Charge() uint64 { return c.Bytes + c.Messages*messageCharge }

// WantedCounters returns the counters without the evictable messages. A queue's limits go by these.
func (m *Meta) WantedCounters() Counters { return m.UnmatchedKept.takenFrom(m.Counters) }

func (c UnmatchedCounts) takenFrom(all Counters) Counters {
	all.Messages, all.Bytes = all.Messages-c.Messages, all.Bytes-c.Bytes
	return all
}

// unmatchedBacklog is the part of the index that was stored before a filter judged it: at the creation of a first
// group, a reset or a restore. The queue's limits have admitted those messages, so KeepUnmatchedBytes does not bound
// them, and their age counts from that moment.
type unmatchedBacklog struct {
	to        Address
	since     Stamp
	charge    uint64
	evictedTo Address // only letters are indexed up to here
}

// unmatchedEntry is a value of the index.
type unmatchedEntry struct {
	letter    bool
	size      uint64
	published Stamp
}

func (v *unmatchedEntry) encode(dst []byte) []byte {
	return putUint(putUint(putBool(append(dst, unmatchedFormat), v.letter), v.size), uint64(v.published))
}

func (v *unmatchedEntry) decode(b []byte) error {
	r, err := readValue("unmatched", unmatchedFormat, b)
	if err != nil {
		return err
	}
	v.letter, v.size, v.published = r.bool(), r.uint(), Stamp(r.uint())
	return r.done("unmatched")
}

func appendUnmatchedKey(dst []byte, a Address) []byte {
	return appendKey1(dst, kindUnmatched, uint64(a))
}

// keepsUnmatched says whether the shard indexes the messages that no group matches.
func (m *metaValue) keepsUnmatched() bool {
	return m.FormatLevel >= LevelKeep && m.Options.Mode == ModeWork
}

// unmatchedFrom is an address below which the index has no entry. A search from the first address would walk over the
// deletions of all evicted entries.
func (m *metaValue) unmatchedFrom() Address {
	switch {
	case m.UnmatchedKept.Letters > 0:
		return 1
	case m.backlog.charge > 0:
		return m.backlog.evictedTo + 1
	case m.UnmatchedKept.Messages > 0:
		return m.evictedTo + 1
	}
	return m.Last + 1
}

// unmatchedIn walks the entries of first..last, as they were when the walk began.
func unmatchedIn(r store.Reader, m *metaValue, first, last Address) func(func(Address, unmatchedEntry) bool) {
	return func(yield func(Address, unmatchedEntry) bool) {
		from := max(first, m.unmatchedFrom())
		if from > min(last, m.Last) {
			return
		}
		it := openIter(r, appendUnmatchedKey(nil, from), appendUnmatchedKey(nil, last+1))
		defer it.Close()
		for ok := it.First(); ok; ok = it.Next() {
			raw, err := it.Value()
			check(err)
			var v unmatchedEntry
			if check(v.decode(raw)); !yield(Address(lastU64(it.Key())), v) {
				return
			}
		}
		check(it.Err())
	}
}

// firstUnmatched returns the least indexed address from an address on; the next to be assigned if there is none.
func firstUnmatched(r store.Reader, m *metaValue, from Address) Address {
	for a := range unmatchedIn(r, m, from, m.Last) {
		return a
	}
	return m.Last + 1
}

func unmatchedCursor(r store.Reader, m *metaValue) keyCursor {
	return keyCursor{r: r, prefix: []byte{kindUnmatched}, some: m.UnmatchedKept.Total() > 0, reach: finishReach}
}

func (t *tx) unmatchedAt(a Address) (v unmatchedEntry, ok bool) {
	if a < t.meta.unmatchedFrom() {
		return v, false
	}
	ok, err := t.r.View(appendUnmatchedKey(t.key[:0], a), v.decode)
	check(err)
	return v, ok
}

func (t *tx) isUnmatched(a Address) bool {
	_, ok := t.unmatchedAt(a)
	return ok
}

// countEntry adds an entry to the counts, or with the sign -1 takes it off.
func (m *metaValue) countEntry(a Address, v unmatchedEntry, sign int) {
	c, n := &m.UnmatchedKept, uint64(sign)
	if v.letter {
		c.Letters += n
		return
	}
	c.Messages, c.Bytes = c.Messages+n, c.Bytes+n*v.size
	if a <= m.backlog.to {
		m.backlog.charge += n * (v.size + messageCharge)
	}
}

// keepUnmatched indexes a stored message that has no entry. It returns false if eviction has passed the address.
//
// If all groups have filters, the Enqueue tests each message until one group matches. An unmatched message then counts
// against no limit, and a later change of filters cannot hide it. The sift indexes the remaining messages.
func (t *tx) keepUnmatched(a Address, h *messageHead) bool {
	m := &t.meta
	v := unmatchedEntry{letter: h.producer.Kind == ProducerOutbox || h.flags&messageDied != 0, size: h.size,
		published: h.stamp}
	if !v.letter && (a <= m.backlog.evictedTo || m.backlog.to < a && a <= m.evictedTo || a <= m.aging.to) {
		return false
	}
	t.b.Set(appendUnmatchedKey(t.key[:0], a), v.encode(t.val[:0]))
	m.countEntry(a, v, +1)
	return true
}

// unindex removes the entry of a message, if it has one.
//
// The sift removes the entry if a group matches the message later. A group without a filter removes all entries above
// its start at once.
func (t *tx) unindex(a Address) {
	if v, ok := t.unmatchedAt(a); ok {
		t.b.Delete(appendUnmatchedKey(t.key[:0], a))
		t.meta.countEntry(a, v, -1)
	}
}

// unindexRange removes the entries of first..last. It walks them, unless they are all.
func (t *tx) unindexRange(first, last Address) {
	m, before := &t.meta, t.meta.UnmatchedKept
	if last >= m.Last && first <= firstUnmatched(t.r, m, 1) {
		m.UnmatchedKept, m.backlog.charge = UnmatchedCounts{}, 0
	}
	for a, v := range unmatchedIn(t.r, m, first, last) {
		m.countEntry(a, v, -1)
	}
	if m.UnmatchedKept != before {
		t.b.DeleteRange(appendUnmatchedKey(nil, first), appendUnmatchedKey(nil, last+1))
	}
}

// beginBacklog makes all stored messages the backlog.
func (t *tx) beginBacklog() {
	if m := &t.meta; m.keepsUnmatched() && m.Counters.Messages > 0 {
		m.backlog = unmatchedBacklog{to: m.Last, since: t.now(), charge: m.UnmatchedKept.Charge()}
		m.evictedTo, m.aging = m.Last, unmatchedAging{}
	}
}

// unmatched checks invariant 15.
func (c *checker) unmatched(groups []*group) {
	m := &c.meta
	found := metaValue{backlog: unmatchedBacklog{to: m.backlog.to}}
	c.each(kindUnmatched, func(key, value []byte) {
		a := Address(lastU64(key))
		var v unmatchedEntry
		if check(v.decode(value)); !c.stored.has(a) || a < m.unmatchedFrom() || len(groups) == 0 {
			violated(15, "%s is indexed as unmatched, and is not stored, was evicted, or has no group", a)
		}
		found.countEntry(a, v, +1)
	})
	have, want := m.UnmatchedKept, found.UnmatchedKept
	sameCounts(15, tally{"unmatched messages", have.Messages, want.Messages},
		tally{"unmatched bytes", have.Bytes, want.Bytes}, tally{"unmatched letters", have.Letters, want.Letters},
		tally{"unmatched backlog", m.backlog.charge, found.backlog.charge})
}
