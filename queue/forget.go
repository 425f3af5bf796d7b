package queue

import (
	"slices"

	"github.com/tierq/tierq/queue/store"
)

const (
	// producerIdle is how long an idle producer is remembered.
	producerIdle Stamp = 24 * 3600 * 1000
	// opKept is how long the answer to an operation id is remembered.
	opKept Stamp = 24 * 3600 * 1000
	// maxForget bounds what one command forgets of each kind.
	maxForget = 1024
)

// agedBounds are lower bounds of the times in the indexes by age. A search begins there, because a search from
// the beginning would walk over all that was forgotten since the last compaction.
type agedBounds struct{ dedups, operations, uses, tokens Stamp }

// overdue says whether a command would forget something at a time.
func (k *housekeeper) overdue(now Stamp) bool {
	holds := func(kind byte, from, upTo Stamp) bool {
		if from > upTo {
			return false
		}
		it := openIter(k.snap, appendKey1(nil, kind, uint64(from)), appendKey1(nil, kind, uint64(upTo)+1))
		defer it.Close()
		found := it.First()
		check(it.Err())
		return found
	}
	return holds(kindDedupAge, k.aged.dedups, now) || holds(kindOpAge, k.aged.operations, now) ||
		holds(kindTokensAge, k.aged.tokens, now) || k.meta.moves.overdue(now) ||
		now > producerIdle && holds(kindProducerUse, k.aged.uses, now-producerIdle)
}

// mayForget bounds what a command forgets of a kind of which it has written some. From LevelCollect on, a command
// forgets more than it adds.
func (t *tx) mayForget(written int) int {
	if t.meta.FormatLevel < LevelCollect {
		return maxForget
	}
	return maxForget + written
}

// forget removes what has run out: dedup ids, operations, idle producers, at most mayForget of each; and producers
// beyond MaxProducers. A clamped command forgets nothing by age. What this command wrote is not looked at: it is new.
func (t *tx) forget() {
	if !t.clamped {
		t.forgetDedups()
		t.forgetOps()
		t.forgetTokenBuckets()
	}
	t.noteExpiries()
	t.forgetProducers()
}

// noteExpiries lowers the bounds to what this command may have written, also when it is clamped: a bound above a
// stored expiry would let this replica keep what one that was opened since forgets.
func (t *tx) noteExpiries() {
	s, clock := t.s, t.meta.Clock
	if len(t.dedups) > 0 {
		s.dedupFrom = min(s.dedupFrom, clock+Stamp(t.meta.Options.DedupMs))
	}
	if len(t.tokens) > 0 {
		s.tokensFrom = min(s.tokensFrom, t.tokensFrom)
	}
	s.opFrom = min(s.opFrom, clock+opKept)
}

func (t *tx) forgetDedups() {
	s, clock := t.s, t.meta.Clock
	if s.dedupFrom <= clock {
		most := t.mayForget(len(t.dedups))
		s.dedupFrom = forgetAged(s.shard, kindDedupAge, s.dedupFrom, clock, most, func(key []byte) {
			h := dedupHash(key[9:])
			if _, renewed := t.dedups[h]; renewed {
				return // remember has replaced it
			}
			if v, ok := t.storedDedup(h); ok {
				t.dropUnseen(v.address)
			}
			t.b.Delete(key)
			t.b.Delete(appendDedupKey(t.key[:0], h))
			t.newDedups--
			s.dedupFilter.remove(h)
		})
	}
}

func (t *tx) forgetOps() {
	s, clock := t.s, t.meta.Clock
	if s.opFrom <= clock {
		s.opFrom = forgetAged(s.shard, kindOpAge, s.opFrom, clock, maxForget, func(key []byte) {
			t.b.Delete(key)
			t.b.Delete(appendKey1(t.key[:0], kindOp, lastU64(key)))
		})
	}
}

// forgetAged calls forget for the keys of an index by age whose time has come, up to most of them. from and the
// result are lower bounds of the times in the index, before and after.
func forgetAged(shard *store.Shard, kind byte, from, clock Stamp, most int, forget func(key []byte)) Stamp {
	it := openIter(shard, appendKey1(nil, kind, uint64(from)), []byte{kind + 1})
	defer it.Close()
	n := 0
	for ok := it.First(); ok; ok = it.Next() {
		at := Stamp(be.Uint64(it.Key()[1:]))
		if at > clock || n == most {
			return at
		}
		forget(it.Key())
		n++
	}
	check(it.Err())
	return MaxStamp
}

// forgetProducers forgets producers, least recently used first: those beyond MaxProducers, and the idle.
func (t *tx) forgetProducers() {
	c, s := &t.meta.Counters, t.s
	idle := func(use Stamp) bool { return !t.clamped && use+producerIdle <= t.meta.Clock }
	if c.Producers <= MaxProducers && !idle(s.useFrom) {
		return
	}
	it := openIter(s.shard, appendKey1(nil, kindProducerUse, uint64(s.useFrom)), []byte{kindProducerUse + 1})
	defer it.Close()
	s.useFrom = t.meta.Clock - t.meta.Clock%useGrain // of what this command writes, at the earliest
	for n, ok := 0, it.First(); ok; ok = it.Next() {
		use, name := producerOfUseKey(it.Key())
		if c.Producers <= MaxProducers && !idle(use) || n == t.mayForget(len(t.producers)) {
			s.useFrom = min(s.useFrom, use)
			return
		}
		if slices.ContainsFunc(t.producers, func(x *producer) bool { return x.name == name && x.changed }) {
			continue
		}
		t.b.Delete(it.Key())
		t.b.Delete(appendProducerKey(t.key[:0], name))
		delete(s.producers, name)
		c.Producers--
		n++
	}
	check(it.Err())
}

// forgetOutboxes forgets the named outboxes.
func (t *tx) forgetOutboxes(list []Producer) {
	for _, name := range list {
		key := appendProducerKey(t.key[:0], name)
		if !t.has(key) {
			continue
		}
		t.b.Delete(key)
		delete(t.s.producers, name)
		t.meta.Counters.Producers--
	}
}

// DedupsEnd returns when the window of the last stored dedup id ends; 0 if there is no such id.
func (s *QueueStateMachine) DedupsEnd() (at Stamp, err error) {
	defer recoverFault(&err)
	it := openIter(s.shard, []byte{kindDedupAge}, []byte{kindDedupAge + 1})
	defer it.Close()
	if it.Last() {
		at = Stamp(lastU64(it.Key()[:9])) + forgetLag + 1
	}
	return at, it.Err()
}
