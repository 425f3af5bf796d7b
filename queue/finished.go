package queue

import (
	"math/bits"

	"github.com/tierq/tierq/queue/store"
)

// maxFinished bounds the messages that one step of a search reads, beside maxReadBytes. Part of the format.
var maxFinished = 8192 // tests lower it

// maxLaneRuns bounds that step's work on ranges: a bucket costs 64 for each group, and 1 for each unfinished stretch of
// a lane. Part of the format.
const maxLaneRuns = 32 << 10

// finished is one stored message that every group has finished, or all messages of a bucket.
type finished struct {
	AddressRange
	messages, bytes uint64
	whole           bool // a bucket without parked messages; the range may have gaps
	parked          bool
	head            messageHead // of a parked message, without the key
}

// finishedSearch finds the stored messages that every group of a work queue has finished. The search goes by the
// groups' ranges and reads no other message, so unfinished messages cost next to nothing.
type finishedSearch struct {
	r      store.Reader
	meta   *metaValue
	groups []*group
	gone   *rangeSet

	found      []finished
	read, runs int
	readBytes  uint64
	inPlace    keyCursor
	parked     keyCursor
}

// bucketBits has a bit for each address of a bucket: a word for each lane.
type bucketBits [lanes]uint64

func (b *bucketBits) has(a Address) bool { return b[laneOf(a)]>>(a%bucketSize/lanes)&1 != 0 }

// positions returns the bits of first..last in the word of first's lane. Both lie in one bucket.
func positions(first, last Address) uint64 {
	if first > last {
		return 0
	}
	return ^uint64(0) >> (63 - (last-first)/lanes) << (first % bucketSize / lanes)
}

// step searches within spans, lowest first, until a bound is reached, and removes from spans what it has passed.
// The result ascends, and is valid until the next step.
func (f *finishedSearch) step(spans *spanSet) []finished {
	f.found, f.read, f.runs, f.readBytes = f.found[:0], 0, 0, 0
	f.inPlace = keyCursor{r: f.r, prefix: []byte{kindMessage}, some: true}
	f.parked = keyCursor{r: f.r, prefix: []byte{kindParked}, some: true, reach: finishReach}
	defer f.inPlace.close()
	defer f.parked.close()
	if !f.meta.reclaims(len(f.groups)) {
		*spans = spanSet{}
	}
	spans.take(f.meta.kept(f.groups))
	*spans = spans.take(finishedBelow(f.groups))
	for !spans.empty() && !f.spent() {
		spans.take(f.span(spans.list[0]))
	}
	return f.found
}

func (f *finishedSearch) spent() bool {
	return f.read >= maxFinished || f.runs >= maxLaneRuns || f.readBytes >= maxReadBytes
}

// finishedBelow is an address above which one of the groups has finished nothing.
func finishedBelow(groups []*group) Address {
	below := MaxAddress
	for _, g := range groups {
		top := g.start
		for l := range lanes {
			top = max(top, max(g.next[l], lanes)-lanes, g.done.top[l].last)
		}
		below = min(below, top)
	}
	return below
}

// span searches the buckets of a range that hold messages, and returns the address up to which it has come.
func (f *finishedSearch) span(r AddressRange) Address {
	from := r.First
	if f.meta.Counters.Parked == 0 {
		from = max(from, f.meta.Line+1)
	}
	if from > r.Last {
		return r.Last
	}
	it := openIter(f.r, appendKey1(nil, kindCount, bucketOf(from)), appendKey1(nil, kindCount, bucketOf(r.Last)+1))
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		raw, err := it.Value()
		check(err)
		var count countValue
		check(count.decode(raw))
		b := lastU64(it.Key())
		to := f.bucket(max(from, bucketFirst(b)), min(r.Last, bucketLast(b), f.meta.Last), &count)
		if f.spent() {
			return to
		}
	}
	check(it.Err())
	return r.Last
}

// bucket searches first..last, which lie in one bucket, and returns the address up to which it has come.
func (f *finishedSearch) bucket(first, last Address, count *countValue) Address {
	b, line := bucketOf(first), f.meta.Line
	if count.parked == 0 {
		first = max(first, line+1)
	}
	if first > last {
		return last
	}
	skip := f.wanted(first, last)
	all := first == max(bucketFirst(b), line+1) && last == min(bucketLast(b), f.meta.Last)
	if all && count.parked == 0 && skip == (bucketBits{}) {
		f.found = append(f.found, finished{AddressRange: AddressRange{first, last}, whole: true,
			messages: count.messages, bytes: count.bytes})
		return last
	}
	f.addGone(&skip, first, last)
	for a := first; a <= last; a++ {
		switch {
		case skip.has(a):
		case count.parked > 0 && f.parked.has(a):
			f.note(a, &f.parked)
		case a > line && f.inPlace.has(a):
			f.note(a, &f.inPlace)
		}
		if f.read >= maxFinished || f.readBytes >= maxReadBytes {
			return a
		}
	}
	return last
}

func (f *finishedSearch) note(a Address, at *keyCursor) {
	h, err := readHead(at.head())
	check(err)
	h.key = nil
	f.found = append(f.found, finished{AddressRange: AddressRange{a, a}, messages: 1, bytes: h.size,
		parked: at == &f.parked, head: h})
	f.read++
	f.readBytes += h.size
}

// wanted returns the addresses of first..last that a group has not finished, or that are kept as unmatched.
func (f *finishedSearch) wanted(first, last Address) (all bucketBits) {
	for a := range unmatchedIn(f.r, f.meta, first, last) {
		all[laneOf(a)] |= positions(a, a)
		f.runs++
	}
	for _, g := range f.groups {
		u := newUnfinished(f.r, g, f.gone, f.meta.Last)
		for l := range lanes {
			var word uint64
			for a := firstInLane(l, max(first-1, g.start)); a <= last; a = u.end[l] {
				u.advance(l, a)
				word |= positions(u.pos[l], min(last, u.end[l]-1))
			}
			all[l] |= word
			f.runs += 1 + bits.OnesCount64(word&^(word<<1))
		}
		u.close()
	}
	return all
}

// addGone adds the addresses of first..last that exist no more, so that the search need not look for their keys.
func (f *finishedSearch) addGone(to *bucketBits, first, last Address) {
	c := rangeCursor{r: f.r, seen: f.gone.writes}
	defer c.Close()
	for l := range lanes {
		for a := firstInLane(l, first-1); a <= last; {
			if r, ok := f.gone.covering(&c, a); ok {
				to[l] |= positions(a, min(last, r.last))
				a = r.last + lanes
			} else {
				a = c.freeUntil(f.gone, a)
			}
		}
	}
}
