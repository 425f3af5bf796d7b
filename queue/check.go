package queue

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tierq/tierq/queue/store"
)

// Check verifies the numbered invariants of QueueStateMachine by walking everything: for tests and doctor. It costs
// as much as reading the whole state.
func (s *QueueStateMachine) Check() (err error) {
	defer recoverFault(&err)
	all := s.everything()
	defer all.close()
	c := &checker{snap: all.snap, meta: all.meta}
	return c.run(all.groups, all.gone)
}

// checker walks one snapshot. Its methods panic with a fault, unless they return an error.
type checker struct {
	snap *store.Snapshot
	meta metaValue

	pace    func(bytes int) error // may be nil
	unpaced int                   // bytes that pace has not been told of

	gone           [lanes][]laneRange
	stored, parked addressSet
	delayed        keySum
	prioritized    keySum
	buckets        map[uint64]*countValue
	sum            Counters
	key            [32]byte
}

// paceBytes is how much a checker reads between two calls of pace.
const paceBytes = 64 << 10

// run checks everything. gone and each group's done set are what a machine has in memory; nil without a machine.
func (c *checker) run(groups []*group, gone *rangeSet) (err error) {
	defer recoverFault(&err)
	if imp := loadImport(c.snap); imp != nil && !imp.loaded {
		return nil // the keys mean nothing before the last chunk
	}
	m := &c.meta
	invariant(4, max(m.Last, m.Line, m.mapped) <= MaxAddress, "last %s, line %s or mapped %s is no address",
		m.Last, m.Line, m.mapped)
	c.stored, c.parked, c.buckets = addressSet{}, addressSet{}, map[uint64]*countValue{}
	c.gone = c.rangesOf(goneSet)
	c.messages()
	c.priorities()
	c.counters()
	c.schedules()
	c.unmatched(groups)
	c.recoveries(groups)
	c.histories()
	c.moves()
	for _, g := range groups {
		err := c.groupOf(g)
		if errors.Is(err, ErrCorrupt) {
			err = fmt.Errorf("group %d: %w", g.id, err)
		}
		check(err)
		c.pause()
	}
	if gone != nil {
		checkNear(gone, &c.gone)
	}
	c.vanished()
	c.mirrors()
	c.tokenBuckets(groups)
	c.pause()
	return nil
}

func (c *checker) vanished() {
	empty := emptyTo(c.snap, &c.meta)
	for l := range lanes {
		for r := range gaps(c.gone[l], laneRange{firstInLane(l, empty), c.meta.mapped}) {
			if a, ok := c.stored.lacks(r); ok {
				violated(10, "%s is neither stored nor gone", a)
			}
		}
	}
}

func (c *checker) each(kind byte, f func(key, value []byte)) {
	c.walk([]byte{kind}, []byte{kind + 1}, f)
}

func (c *checker) eachOf(kind byte, id GroupID, f func(key, value []byte)) {
	c.walk(appendKey1(nil, kind, uint64(id)), appendKey1(nil, kind, uint64(id)+1), f)
}

// walk gives f only keys that have the shape of their kind.
func (c *checker) walk(lower, upper []byte, f func(key, value []byte)) {
	eachKey(c.snap, lower, upper, func(key, value []byte) {
		check(verifyKey(key))
		f(key, value)
		if c.unpaced += len(key) + len(value); c.unpaced >= paceBytes {
			c.pause()
		}
	})
}

func (c *checker) pause() {
	if c.pace != nil {
		check(c.pace(c.unpaced))
	}
	c.unpaced = 0
}

func eachKey(r store.Reader, lower, upper []byte, f func(key, value []byte)) {
	it := openIter(r, lower, upper)
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		v, err := it.Value()
		check(err)
		f(it.Key(), v)
	}
	check(it.Err())
}

func invariant(n int, ok bool, format string, args ...any) {
	if !ok {
		violated(n, format, args...)
	}
}

// violated is for checks of every message, where the arguments of invariant would be allocated each time.
func violated(n int, format string, args ...any) {
	check(corruptf("invariant %d: %s", n, fmt.Sprintf(format, args...)))
}

// tally is a stored counter beside the number that the keys give.
type tally struct {
	name           string
	counted, found uint64
}

// sameCounts names only the counters that differ.
func sameCounts(n int, all ...tally) {
	var wrong []string
	for _, t := range all {
		if t.counted != t.found {
			wrong = append(wrong, fmt.Sprintf("%s: %d counted, %d found", t.name, t.counted, t.found))
		}
	}
	invariant(n, len(wrong) == 0, "%s", strings.Join(wrong, "; "))
}

func (c *checker) messages() {
	for _, kind := range [...]byte{kindMessage, kindParked} {
		c.each(kind, func(key, value []byte) { c.message(Address(lastU64(key)), kind == kindParked, value) })
	}
	var entries keySum
	c.each(kindDelayed, func(key, value []byte) {
		if !c.meta.sweeping || delayedKeyOf(key).Address > c.meta.purgedTo {
			entries.add(append(append(c.key[:0], key...), value...))
		}
	})
	invariant(1, entries == c.delayed, "%d delayed entries do not match %d delayed messages", entries.n, c.delayed.n)
	c.each(kindProducer, func([]byte, []byte) { c.sum.Producers++ })
}

func (c *checker) message(a Address, parked bool, value []byte) {
	h, size, err := verifyMessage(a, value)
	check(err)
	switch {
	case uint64(size) != h.size:
		violated(1, "message %s of %d bytes says %d", a, size, h.size)
	case a < 1 || a > c.meta.Last:
		violated(1, "message %s above the last address %s", a, c.meta.Last)
	case parked && c.stored.has(a):
		violated(4, "message %s is in place and parked", a)
	case !parked && a <= c.meta.Line:
		violated(4, "message %s in place below the line %s", a, c.meta.Line)
	case a <= c.meta.mapped && covered(c.gone[laneOf(a)], a):
		violated(10, "%s is both stored and gone", a)
	}
	if c.stored.add(a); h.priority != 0 {
		c.prioritized.add(appendPriorityKey(c.key[:0], h.priority, uint64(a)))
	}
	b := c.buckets[bucketOf(a)]
	if b == nil {
		b = &countValue{}
		c.buckets[bucketOf(a)] = b
	}
	c.sum.Messages++
	c.sum.Bytes += h.size
	if !parked {
		b.messages++
		b.bytes += h.size
		return
	}
	c.parked.add(a)
	b.parked++
	b.parkedBytes += h.size
	c.sum.Parked++
	if h.flags&messageDelayed != 0 {
		b.delayed++
		c.sum.Delayed++
		c.delayed.add(append(appendDelayedKey(c.key[:0], DelayedKey{h.visibleAt, a}), delayedValue(h.priority)...))
	}
}

func (c *checker) counters() {
	m, s := &c.meta.Counters, &c.sum
	sameCounts(1, tally{"messages", m.Messages, s.Messages}, tally{"bytes", m.Bytes, s.Bytes},
		tally{"parked", m.Parked, s.Parked}, tally{"delayed", m.Delayed, s.Delayed},
		tally{"producers", m.Producers, s.Producers})
	sameCounts(2, tally{"published", m.Published,
		m.Messages + m.Reclaimed + m.Purged + m.Dropped + m.Expired + m.Cancelled})
	c.each(kindCount, func(key, value []byte) {
		var v countValue
		check(v.decode(value))
		b := c.buckets[lastU64(key)]
		invariant(3, b != nil && *b == v, "bucket %d says %+v, walked %+v", lastU64(key), v, b)
		delete(c.buckets, lastU64(key))
	})
	invariant(3, len(c.buckets) == 0, "%d buckets have no count record", len(c.buckets))
}

// groupOf checks a group against what its keys say.
func (c *checker) groupOf(g *group) (err error) {
	defer recoverFault(&err)
	var kept GroupCounters
	var numbered keySum
	dead := addressSet{}
	perGroup := func(kind byte, f func(a Address, value []byte)) {
		c.eachOf(kind, g.id, func(key, value []byte) { f(Address(lastU64(key)), value) })
	}
	invariant(14, max(g.sifted, g.changedAt) <= c.meta.Last && (g.former != "") == (g.sifted < g.changedAt) &&
		(g.sifts() || g.sifted == 0), "sifted to %s, with a change at %s", g.sifted, g.changedAt)
	own := c.rangesOf(g.id)
	finished := c.finishedBy(g, &own)
	c.lanesOf(g, finished)
	perGroup(kindDead, func(a Address, value []byte) {
		d, err := readDead(a, value)
		check(err)
		dead.add(a)
		if d.ExportNumber != 0 {
			numbered.add(appendKey2(c.key[:0], kindExport, d.ExportNumber, uint64(a)))
		}
		invariant(9, (d.ExportNumber != 0) == (d.ExportState != ExportNone) && d.ExportNumber <= g.exported, "dead letter %s is %d with export number %d of %d", a, d.ExportState, d.ExportNumber, g.exported)
		kept.Dead++
		invariant(5, g.owns(a, c.meta.Last) && !finished(a), "dead letter %s is finished", a)
	})
	perGroup(kindRetry, func(a Address, _ []byte) {
		kept.Retrying++
		invariant(5, g.owns(a, c.meta.Last) && !finished(a) && !dead.has(a),
			"retry state of %s, which is finished or dead", a)
	})
	perGroup(kindLease, func(a Address, _ []byte) {
		kept.Leased++
		invariant(5, g.owns(a, c.meta.Last) && !finished(a) && !dead.has(a), "lease of %s, which is finished or dead", a)
	})
	open := c.notFinished(g, &own) - kept.Dead
	sameCounts(5, tally{"dead", g.c.Dead, kept.Dead}, tally{"retrying", g.c.Retrying, kept.Retrying},
		tally{"leased", g.c.Leased, kept.Leased}, tally{"unfinished", g.unfinished(&c.meta), open})
	c.exportsOf(g, numbered)
	if g.done != nil {
		invariant(9, numbered.n == g.exports, "%d numbered dead letters, %d counted", numbered.n, g.exports)
		checkNear(g.done, &own)
	}
	return nil
}

// notFinished counts the addresses that a group has not finished, and checks that their messages exist. It goes by
// ranges, so finished addresses cost nothing.
func (c *checker) notFinished(g *group, own *[lanes][]laneRange) (n uint64) {
	for l := range lanes {
		for notDone := range gaps(own[l], laneRange{firstInLane(l, g.wm.W(l)), c.meta.Last}) {
			for r := range gaps(c.gone[l], notDone) {
				if a, ok := c.stored.lacks(r); ok {
					violated(7, "%s is not finished and does not exist", a)
				}
				if a, ok := c.parked.lacks(laneRange{r.first, min(r.last, g.hold)}); ok {
					violated(7, "%s is not finished, in place, and below hold %s", a, g.hold)
				}
				n += laneCount(l, r.first-1, r.last)
			}
		}
	}
	return n
}

// checkNear checks what a set has in memory against what it has stored.
func checkNear(s *rangeSet, stored *[lanes][]laneRange) {
	for l := range lanes {
		var top laneRange
		rest := stored[l]
		if n := len(rest); n > 0 {
			rest, top = rest[:n-1], rest[n-1]
		}
		invariant(6, s.top[l] == top, "lane %d: the greatest range is %v, stored is %v", l, s.top[l], top)
		if far := s.far.of(l); far.end != 0 {
			part := slices.DeleteFunc(slices.Clone(rest), func(r laneRange) bool {
				return r.first >= far.end || r.first < far.from && far.from > s.low[l]
			})
			invariant(6, slices.Equal(far.list, part), "lane %d: far ranges are %v, stored are %v", l, far, part)
		}
		n := s.near.of(l)
		for len(rest) > 0 && rest[0].first < n.from && len(rest) > len(n.list) {
			rest = rest[1:]
		}
		invariant(6, slices.Equal(n.list, rest), "lane %d: near ranges from %s are %v, stored are %v", l, n.from, n.list, rest)
		invariant(6, len(stored[l]) == 0 || stored[l][0].first >= s.low[l], "lane %d: range %v lies below %s", l, stored[l], s.low[l])
	}
}

// exportsOf checks the index by export number against the numbered dead letters.
func (c *checker) exportsOf(g *group, numbered keySum) {
	var index keySum
	c.eachOf(kindExport, g.id, func(key, value []byte) {
		a, err := decodeExport(value)
		check(err)
		index.add(appendKey2(c.key[:0], kindExport, lastU64(key), uint64(a)))
	})
	invariant(9, index == numbered, "%d export numbers do not match %d numbered dead letters", index.n, numbered.n)
}

// finishedBy returns a test for the addresses that a group with these done ranges has finished.
func (c *checker) finishedBy(g *group, own *[lanes][]laneRange) func(Address) bool {
	for l, list := range own {
		for _, r := range list {
			invariant(6, r.first > g.wm.W(l), "range of %s at or below W", r.first)
		}
	}
	return func(a Address) bool {
		l := laneOf(a)
		return a <= g.start || a <= g.wm.W(l) || covered(own[l], a) || covered(c.gone[l], a)
	}
}

// rangesOf reads the ranges of a set by lane, in order.
func (c *checker) rangesOf(id GroupID) (lists [lanes][]laneRange) {
	c.eachOf(kindDone, id, func(key, value []byte) {
		last, err := decodeDone(value)
		check(err)
		r, l := laneRange{Address(lastU64(key)), last}, int(key[9])
		invariant(6, laneOf(r.first) == l && laneOf(last) == l && r.first <= last && last <= MaxAddress,
			"range %s..%s in lane %d", r.first, last, l)
		if n := len(lists[l]); n > 0 {
			invariant(6, lists[l][n-1].last < r.first, "%s lies in two ranges", r.first)
		}
		lists[l] = append(lists[l], r)
	})
	return lists
}

func (c *checker) lanesOf(g *group, finished func(Address) bool) {
	check(g.wm.Check())
	for l := range lanes {
		next := firstInLane(l, g.wm.W(l))
		invariant(6, g.done == nil || next == g.next[l], "lane %d: next %s, W says %s", l, g.next[l], next)
		invariant(6, next > c.meta.Last || !finished(next), "lane %d: W %s, but %s is finished", l, g.wm.W(l), next)
	}
	invariant(6, g.wm.Floor() >= g.start, "floor %s below start %s", g.wm.Floor(), g.start)
}

// mirrors checks the records by age.
func (c *checker) mirrors() {
	named := addressSet{}
	c.mirror("dedup", kindDedup, kindDedupAge, func(key, value []byte) []byte {
		var d dedupValue
		check(d.decode(value))
		named.add(d.address)
		return appendDedupAgeKey(c.key[:0], d.expiresAt, dedupHash(key[1:]))
	})
	c.each(kindUnseen, func(key, _ []byte) {
		a := Address(lastU64(key))
		invariant(11, named.has(a) && a <= c.meta.unseenTo, "%s is unseen without a dedup id, or above the bound", a)
	})
	c.mirror("operation", kindOp, kindOpAge, func(key, value []byte) []byte {
		var o opValue
		check(o.decode(value))
		return appendKey2(nil, kindOpAge, uint64(o.expiresAt), lastU64(key))
	})
	c.mirror("producer", kindProducer, kindProducerUse, func(key, value []byte) []byte {
		var p producerValue
		check(p.decode(value))
		if ProducerKind(key[1]) == ProducerOutbox {
			return nil
		}
		return appendProducerUseKey(nil, p.use, Producer{ProducerKind(key[1]), be.Uint64(key[2:]), be.Uint64(key[10:])})
	})
}

func (c *checker) mirror(what string, kind, age byte, want func(key, value []byte) []byte) {
	var expected, found keySum
	c.each(kind, func(key, value []byte) {
		if k := want(key, value); k != nil {
			expected.add(k)
		}
	})
	c.each(age, func(key, _ []byte) { found.add(key) })
	invariant(8, found == expected, "%d %s records do not match their %d keys by age", expected.n, what, found.n)
}
