package queue

import (
	"cmp"

	"github.com/tierq/tierq/queue/store"
)

// Eviction takes the oldest entries out of the unmatched index. The line or collection then removes their messages.

// What a partition keeps of unmatched messages, unless the queue's options say otherwise. Part of the format.
const (
	DefaultKeepUnmatchedMs    = Day
	DefaultKeepUnmatchedBytes = 64 << 20
)

// Part of the format.
const (
	// maxEvicted bounds the entries that one step reads, of the backlog and of the rest.
	maxEvicted = 16 << 10
	// evictionSlack is how far housekeeping may fall behind KeepUnmatchedBytes before an Enqueue evicts.
	evictionSlack = 8 << 20
)

// beyondBound returns the charge of unmatched messages above KeepUnmatchedBytes.
func (m *metaValue) beyondBound() uint64 {
	charge := m.UnmatchedKept.Charge() - m.backlog.charge
	return charge - min(charge, cmp.Or(m.Options.KeepUnmatchedBytes, DefaultKeepUnmatchedBytes))
}

func (m *metaValue) keptUntil(since Stamp) Stamp {
	return since + Stamp(cmp.Or(m.Options.KeepUnmatchedMs, DefaultKeepUnmatchedMs))
}

// crowded says whether evictable messages are stored beyond a limit of the queue.
func (m *metaValue) crowded() bool {
	return m.UnmatchedKept.Messages > 0 && overflows(&m.Options, &m.Counters, 0, 0)
}

// nextEviction returns when a Retention has something to evict: 1 for at once, and 0 for never.
func nextEviction(r store.Reader, m *metaValue) (at Stamp) {
	if m.beyondBound() > 0 || m.crowded() {
		return 1
	}
	if m.FormatLevel >= LevelEnds {
		return nextAged(r, m)
	}
	if m.backlog.charge > 0 {
		at = m.keptUntil(m.backlog.since)
	}
	if m.UnmatchedKept.Charge() > m.backlog.charge {
		for _, v := range unmatchedIn(r, m, m.evictedTo+1, m.Last) {
			return earlier(at, m.keptUntil(v.published))
		}
	}
	return at
}

// evictDue takes a step against what is beyond the age or the bound of bytes.
func (t *tx) evictDue() {
	m := &t.meta
	if m.FormatLevel >= LevelEnds {
		t.evictAged()
		t.evict(&m.evictedTo, m.Last, func(Stamp) bool { return m.beyondBound() > 0 })
		return
	}
	over := func(since Stamp) bool { return !t.clamped && m.keptUntil(since) <= m.Clock }
	if m.backlog.charge > 0 && over(m.backlog.since) {
		t.evict(&m.backlog.evictedTo, m.backlog.to, func(Stamp) bool { return true })
	}
	t.evict(&m.evictedTo, m.Last, func(published Stamp) bool { return m.beyondBound() > 0 || over(published) })
}

// evictWhile takes a step of evicting the oldest messages, whatever their age, and says whether it got anywhere.
func (t *tx) evictWhile(needed func() bool) bool {
	m, due := &t.meta, func(Stamp) bool { return needed() }
	moved := m.backlog.charge > 0 && t.evict(&m.backlog.evictedTo, m.backlog.to, due)
	return m.backlog.charge == 0 && t.evict(&m.evictedTo, m.Last, due) || moved
}

// evictForRoom is evictWhile for messages that would not fit after the next collection.
func (t *tx) evictForRoom(messages, bytes uint64) bool {
	m, wanted := &t.meta, t.meta.WantedCounters()
	return t.evictWhile(func() bool {
		return overflows(&m.Options, &wanted, messages+m.UnmatchedKept.Messages, bytes+m.UnmatchedKept.Bytes)
	})
}

// evictBehind does the housekeeper's work in an Enqueue, if publishes outrun it.
func (t *tx) evictBehind() {
	for steps := 0; t.meta.beyondBound() > evictionSlack && steps < maxRoomSteps; steps++ {
		t.sift()
		t.evictDue()
		t.collect(t.meta.Last)
	}
}

// evict is evictBy that passes over no message.
func (t *tx) evict(position *Address, last Address, due func(published Stamp) bool) bool {
	return t.evictBy(position, last, func(_ Address, v unmatchedEntry) verdict {
		if due(v.published) {
			return evictIt
		}
		return stopHere
	})
}

// verdict is what an eviction does with an indexed message.
type verdict uint8

const (
	passOver verdict = iota
	evictIt
	stopHere
)

// evictBy moves a position up through the index as judge says, and says whether it has moved. It passes over letters.
// It stops where a group has yet to sift, because that group may want the message.
func (t *tx) evictBy(position *Address, last Address, judge func(Address, unmatchedEntry) verdict) bool {
	m, from, read := &t.meta, *position, 0
	if m.UnmatchedKept.Messages == 0 {
		return false
	}
	var evicted []Address
	for a, v := range unmatchedIn(t.r, m, from+1, min(last, t.judgedTo())) {
		outcome := passOver
		if !v.letter {
			outcome = judge(a, v)
		}
		if read == maxEvicted || outcome == stopHere {
			break
		}
		if read, *position = read+1, a; outcome == evictIt {
			m.countEntry(a, v, -1)
			evicted = append(evicted, a)
		}
	}
	if len(evicted) == 0 {
		return read > 0
	}
	t.giveUpUnmatched(uint64(len(evicted)))
	t.mayBeFinished(evicted[0], *position)
	if len(evicted) == read && read >= manyKeys {
		t.b.DeleteRange(appendUnmatchedKey(nil, evicted[0]), appendUnmatchedKey(nil, *position+1))
		return true
	}
	for _, a := range evicted {
		t.b.Delete(appendUnmatchedKey(t.key[:0], a))
	}
	return true
}
