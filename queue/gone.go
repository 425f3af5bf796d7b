package queue

import "github.com/tierq/tierq/queue/store"

// A group may start below the line, at a parked message. The group must then know which addresses between the parked
// messages hold nothing, and its creation should not walk them all. So from LevelLife on the gone set is complete from
// the first parked message up to meta.mapped, as it is above the line. Every Retention moves meta.mapped a bounded
// step towards the line. The same steps migrate a state of an older level, whose meta.mapped is 0.

// maxMapped bounds the parked messages that one step passes, beside maxReadBytes. Part of the format.
var maxMapped = 16 << 10 // tests lower it

// firstOf finds the least address at or above a that holds a message of a kind; the next to be assigned if none does.
func firstOf(r store.Reader, m *metaValue, kind byte, a Address) Address {
	if kind == kindParked && m.Counters.Parked == 0 {
		return m.Last + 1
	}
	if kind == kindParked {
		a = max(a, m.parkedFrom)
	}
	it := openIter(r, appendKey1(nil, kind, uint64(a)), []byte{kind + 1})
	defer it.Close()
	if it.First() {
		return Address(lastU64(it.Key()))
	}
	check(it.Err())
	return m.Last + 1
}

// emptyTo is the greatest address, not above the line, at or below which nothing is stored.
func emptyTo(r store.Reader, m *metaValue) Address {
	return min(m.Line, firstOf(r, m, kindParked, 1)-1)
}

// earliest is the least start of a group.
func (t *tx) earliest() Address {
	if t.meta.FormatLevel < LevelLife {
		return t.meta.Line
	}
	t.meta.parkedFrom = firstOf(t.r, &t.meta, kindParked, 1)
	return min(t.meta.Line, t.meta.parkedFrom-1)
}

// unmapped says whether mapGone has work left.
func (m *metaValue) unmapped() bool { return m.FormatLevel >= LevelLife && m.mapped < m.Line }

// mapGone takes one step: it adds the addresses between the next parked messages to the gone set.
//
// Each parked message can cost one range. If housekeeping has not recorded all gaps yet, a new group's own command
// records the rest.
func (t *tx) mapGone() {
	m := &t.meta
	if !m.unmapped() {
		return
	}
	if m.mapped = max(m.mapped, t.earliest()); m.mapped == m.Line {
		return
	}
	var next [lanes]Address // the least position of each lane that is not mapped yet
	for l := range lanes {
		next[l] = firstInLane(l, m.mapped)
	}
	m.mapped = walkParked(t.r, m.mapped, m.Line, maxMapped, maxReadBytes, func(a Address, _ []byte) bool {
		t.fillGone(next[laneOf(a)], a)
		next[laneOf(a)] = a + lanes
		return true
	})
	for l := range lanes {
		t.fillGone(next[l], firstInLane(l, m.mapped))
	}
}

// walkParked calls pass for the parked messages in (low, high] until pass returns false or a bound is reached. It
// returns the address up to which everything has passed.
func walkParked(r store.Reader, low, high Address, most, mostBytes int, pass func(Address, []byte) bool) Address {
	it := openIter(r, appendKey1(nil, kindParked, uint64(low)+1), appendKey1(nil, kindParked, uint64(high)+1))
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		a := Address(lastU64(it.Key()))
		value, err := it.Value()
		check(err)
		if most <= 0 || mostBytes <= 0 || !pass(a, value) {
			return a - 1
		}
		most, mostBytes = most-1, mostBytes-len(value)
	}
	check(it.Err())
	return high
}

// fillGone adds the positions of one lane in [from, end) that the gone set lacks.
func (t *tx) fillGone(from, end Address) {
	for from < end {
		r, known := t.goneRange(from)
		if !known {
			r = laneRange{from, end - lanes}
			if s := t.goneSet(); from < s.top[laneOf(from)].last {
				r.last = min(end, t.goneCursor.freeUntil(s, from)) - lanes
			}
			t.addGone(r)
		}
		from = r.last + lanes
	}
}

// addGone adds a range of which the gone set has nothing.
func (t *tx) addGone(r laneRange) { t.addRange(t.editGone(), r) }

// editGone returns the copy of the gone set that this command changes.
func (t *tx) editGone() *rangeSet {
	if t.gone == nil {
		t.gone = t.s.gone.clone()
	}
	return t.gone
}

// vanish records that an address exists for nobody any more. Every group that owns the address has finished it.
func (t *tx) vanish(a Address) {
	if a > t.meta.Line || a <= t.meta.mapped {
		t.addGone(laneRange{a, a})
	}
}
