package queue

import (
	"slices"
	"sort"
)

// maxNear bounds the ranges of a lane that are in memory below the greatest one: at most 1 KiB a lane.
var maxNear = 64 // tests lower it

// nearShares is how many times maxNear the near lists of one lane may grow by, in all sets of a shard together.
const nearShares = 32

// nearRanges are the ranges of one lane just below its greatest one: those that acks meet. They are in memory
// because a search in the store walks over every version and every deletion of what lies between, since the last
// flush: with one message stuck, that is whatever was finished above it.
//
// list is in ascending order, and complete from its bound on: a stored range that begins at or above from is in it,
// unless it is the lane's greatest one.
//
// A second list, the far one, follows acks that fill holes much further down, as each priority of a backlog does.
// Acks that jump about, as those of random delays do, gain nothing from it, so they make the near list longer.
type nearRanges struct {
	list []laneRange
	from Address
	end  Address // of a far list: it has only the ranges that begin below
	more int     // of a near list: how many ranges it may have beyond maxNear
}

// search returns the place of the first range that begins above a.
func (n *nearRanges) search(a Address) int {
	return sort.Search(len(n.list), func(i int) bool { return n.list[i].first > a })
}

// nearLanes has the near ranges of every lane. A copy shares all lists until it owns them.
//
// For each group and lane, memory holds the next unfinished address and a bounded number of finished ranges. A group
// takes about 6 KiB, plus up to 128 KiB of recent ranges. After acks in random order, a shard caches up to 2 MiB of
// further ranges for its groups and its gone set.
type nearLanes struct {
	all   *[lanes]nearRanges // nil while it is empty
	owned uint64             // the lanes whose list is this copy's own, a bit each
}

// of returns a lane's ranges, not to be changed.
func (w *nearLanes) of(l int) nearRanges {
	if w.all == nil {
		return nearRanges{}
	}
	return w.all[l]
}

// spareRanges is the room that the copy of a list has for the ranges of one command.
const spareRanges = 8

// own makes a lane's list one that may be changed.
func (w *nearLanes) own(l int) *nearRanges {
	if w.owned == 0 {
		all := new([lanes]nearRanges)
		if w.all != nil {
			*all = *w.all
		}
		w.all = all
	}
	n := &w.all[l]
	if w.owned&(1<<l) == 0 {
		w.owned |= 1 << l
		n.list = append(make([]laneRange, 0, len(n.list)+spareRanges), n.list...)
	}
	return n
}

// keep adds or replaces a range, unless it begins below the list's bound. No range of the lane begins below low.
func (w *nearLanes) keep(l int, r laneRange, low Address) {
	if n := w.of(l); r.first < n.from && n.from > low {
		return
	}
	n := w.own(l)
	i := n.search(r.first)
	if i > 0 && n.list[i-1].first == r.first {
		n.list[i-1] = r
		return
	}
	n.list = slices.Insert(n.list, i, r)
	if len(n.list) > maxNear+n.more {
		n.list = slices.Delete(n.list, 0, (maxNear+1)/2)
		n.from = n.list[0].first
	}
}

// drop forgets the ranges that begin in first..last.
func (w *nearLanes) drop(l int, first, last Address) {
	n := w.of(l)
	if i, j := n.search(first-1), n.search(last); i < j {
		n := w.own(l)
		if n.list = slices.Delete(n.list, i, j); len(n.list) == 0 {
			n.list, n.more = nil, 0
		}
	}
}

// nearAt returns a list that tells about a position, if there is one, and the place of the first range above it.
func (s *rangeSet) nearAt(l int, a Address) (n nearRanges, i int, known bool) {
	n = s.near.of(l)
	if i = n.search(a); i > 0 || n.from <= s.low[l] {
		return n, i, true
	}
	n = s.far.of(l)
	i = n.search(a)
	return n, i, a < n.end && (i > 0 || n.from <= s.low[l])
}

// knows says whether memory has the ranges around a position.
func (s *rangeSet) knows(a Address) bool {
	l := laneOf(a)
	if a >= s.top[l].first {
		return true
	}
	_, _, known := s.nearAt(l, a)
	return known
}

// readAround brings the ranges around an address into memory: those of an edited group, and those of the gone set.
func (t *tx) readAround(g *group, a Address) {
	l := laneOf(a)
	if a < g.next[l] {
		return
	}
	if !g.done.knows(a) {
		t.readFar(g.done, l, a)
	}
	if !t.goneSet().knows(a) {
		t.readFar(t.editGone(), l, a)
	}
}

// nearBelow finds the range with the greatest first position at or below a, if memory can tell; found is false if
// there is none. The lane's greatest range is not looked at.
func (s *rangeSet) nearBelow(l int, a Address) (r laneRange, found, known bool) {
	n, i, known := s.nearAt(l, a)
	if known && i > 0 {
		return n.list[i-1], true, true
	}
	return laneRange{}, false, known
}

// nearAbove is the first position above a that may be covered, when nearBelow has told about a. The lane's greatest
// range must begin above a.
func (s *rangeSet) nearAbove(l int, a Address) Address {
	switch n, i, _ := s.nearAt(l, a); {
	case i < len(n.list):
		return n.list[i].first
	case n.end != 0:
		return min(n.end, s.top[l].first)
	}
	return s.top[l].first
}

// keep adds a range that is stored, and is not the lane's greatest one, or replaces the one that begins there.
func (s *rangeSet) keep(l int, r laneRange) {
	if s.near.keep(l, r, s.low[l]); r.first < s.far.of(l).end {
		s.far.keep(l, r, s.low[l])
	}
}

// drop forgets the range that begins at first, if memory has it.
func (s *rangeSet) drop(l int, first Address) {
	s.near.drop(l, first, first)
	s.far.drop(l, first, first)
}

// dropBelow forgets the ranges that begin below a.
func (s *rangeSet) dropBelow(l int, a Address) {
	s.near.drop(l, 1, a-1)
	s.far.drop(l, 1, a-1)
}

// readFar moves a lane's far list to a position below its greatest range: it reads the range before that position, and
// some after it. The batch must be an indexed one.
func (t *tx) readFar(s *rangeSet, l int, a Address) {
	n, reach := s.far.own(l), Address(4*maxNear*lanes)
	if n.end != 0 && (a < n.end || a > n.end+reach) {
		near := s.near.own(l)
		near.more = min(near.more+maxNear, maxNear*nearShares/(1+len(t.s.ids)))
	}
	// The end also bounds the deleted keys that the read walks over.
	*n = nearRanges{list: n.list[:0], end: min(a+reach, s.top[l].first)}
	it := openIter(t.r, appendDoneKey(nil, s.id, l, min(s.low[l], a)), appendDoneKey(nil, s.id, l, n.end))
	defer it.Close()
	ok := it.SeekLT(appendDoneKey(t.key[:0], s.id, l, a))
	if check(it.Err()); ok {
		n.from = rangeAt(it).first
	} else {
		ok = it.First()
	}
	for ; ok; ok = it.Next() {
		r := rangeAt(it)
		if len(n.list) > maxNear/2 {
			n.end = r.first
			break
		}
		n.list = append(n.list, r)
	}
	check(it.Err())
}
