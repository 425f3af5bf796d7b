package queue

import "github.com/tierq/tierq/queue/store"

// From LevelEnds on, the age of an unmatched message counts from its due time. The index is in address order, so one
// delayed message must not hold up the eviction of those behind it. Eviction by age therefore passes over delayed
// messages, and finds them again through the delayed index. Eviction for room still takes the oldest address first.

// unmatchedAging is how far eviction by age has come.
type unmatchedAging struct {
	to  Address    // up to here, the index has only letters and messages that were due too recently
	due DelayedKey // the delayed index was looked through up to here
}

// agesFrom is when an indexed message began to age, unless it is due later.
func (m *metaValue) agesFrom(a Address, v unmatchedEntry) Stamp {
	if a <= m.backlog.to {
		return m.backlog.since
	}
	return v.published
}

// passedDelayed says whether eviction by age may have passed over a message that is still indexed.
func passedDelayed(r store.Reader, m *metaValue) bool {
	return m.UnmatchedKept.Messages > 0 && m.Counters.Delayed > 0 && firstUnmatched(r, m, 1) <= m.aging.to
}

// delayedAfter walks the delayed index above a key.
func delayedAfter(r store.Reader, after DelayedKey) func(func(DelayedKey) bool) {
	return func(yield func(DelayedKey) bool) {
		it := openIter(r, append(appendDelayedKey(nil, after), 0), []byte{kindDelayed + 1})
		defer it.Close()
		for ok := it.First(); ok; ok = it.Next() {
			if !yield(delayedKeyOf(it.Key())) {
				return
			}
		}
		check(it.Err())
	}
}

// nextAged returns when the next indexed message may have reached its age, or 0 for never.
func nextAged(r store.Reader, m *metaValue) (at Stamp) {
	if m.UnmatchedKept.Messages == 0 {
		return 0
	}
	for a, v := range unmatchedIn(r, m, m.aging.to+1, m.Last) {
		at = m.keptUntil(m.agesFrom(a, v))
		break
	}
	if passedDelayed(r, m) {
		for k := range delayedAfter(r, m.aging.due) {
			return earlier(at, m.keptUntil(k.VisibleAt))
		}
	}
	return at
}

// evictAged takes a step against the messages that are beyond their age.
func (t *tx) evictAged() {
	m := &t.meta
	if m.UnmatchedKept.Messages == 0 || t.clamped {
		return
	}
	over := func(since Stamp) bool { return m.keptUntil(since) <= m.Clock }
	parked := keyCursor{r: t.r, prefix: []byte{kindParked}, some: m.Counters.Delayed > 0, reach: finishReach}
	defer parked.close()
	bytes := 0
	t.evictBy(&m.aging.to, m.Last, func(a Address, v unmatchedEntry) verdict {
		if !over(m.agesFrom(a, v)) || bytes >= maxReadBytes {
			return stopHere
		}
		if !parked.has(a) {
			return evictIt
		}
		h, err := readHead(parked.value())
		if check(err); over(h.visibleAt) {
			return evictIt
		}
		bytes += int(h.size)
		return passOver
	})
	if passedDelayed(t.r, m) {
		t.evictPassed(over)
	}
	clear := min(m.aging.to, firstUnmatched(t.r, m, 1)-1) // Later walks begin above the deleted entries.
	m.backlog.evictedTo, m.evictedTo = max(m.backlog.evictedTo, min(clear, m.backlog.to)), max(m.evictedTo, clear)
}

// evictPassed evicts the messages that evictAged has passed over, once they have been due for long enough.
func (t *tx) evictPassed(over func(since Stamp) bool) {
	m, judged, read := &t.meta, t.judgedTo(), 0
	for k := range delayedAfter(t.r, m.aging.due) {
		v, indexed := t.unmatchedAt(k.Address)
		passed := indexed && !v.letter && k.Address <= m.aging.to
		if read++; read > MaxHousekeeping || !over(k.VisibleAt) || passed && k.Address > judged {
			return
		}
		if m.aging.due = k; passed {
			t.unindex(k.Address)
			t.giveUpUnmatched(1)
			t.mayBeFinished(k.Address, k.Address)
		}
	}
}
