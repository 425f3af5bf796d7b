package queue

import (
	"math/bits"
	"slices"
)

// Loss counts the messages that a change takes away. Each message counts once, in the first field that fits it.
type Loss struct {
	// Unmatched counts the messages that no group's filter or start selects.
	Unmatched uint64
	// Unfinished counts the messages that a group has yet to process, or that wait for the queue's first group.
	Unfinished uint64
	Dead       uint64
	// Finished counts the messages that a log keeps only for replay.
	Finished uint64
}

// LossQuery describes a change. Set one of To, Start and Options.
type LossQuery struct {
	// To takes the messages up to an address, and Start those that a group with this start skips.
	To    Address
	Start *Start
	// Group, if not 0, limits To and Start to the unfinished messages and dead letters of that group.
	Group GroupID
	// Key, if set, limits To and Start to the unfinished messages whose key it accepts.
	Key func(key []byte) bool

	// Options takes what the queue's present options keep at the time Now, and these do not.
	Options *QueueOptions
	Now     Stamp
	// ThroughSQS says that SQS receives remove the messages of SQS that are older than the TTL. The age counts from the
	// Unix milliseconds in the header AgeHeader, if a message has it.
	ThroughSQS bool
	AgeHeader  string
}

// LossCount counts a Loss in steps of about a millisecond, all on the same state. Close it.
//
// The count goes by the groups' ranges, and reads a message only if the answer depends on its size, age or headers.
type LossCount struct {
	Loss

	k       *housekeeper
	key     func([]byte) bool
	ofGroup bool
	to      Address     // The change takes every message up to here.
	options *optionLoss // It decides on the messages above to. It may be nil.
	next    Address
	message candidate
	// The work of the present step.
	steps, bytes int
	scan         func() (end func())
}

// CountLoss begins a count. An error is of the store.
func (s *QueueStateMachine) CountLoss(q LossQuery) (_ *LossCount, err error) {
	c := &LossCount{k: s.everything(), key: q.Key, ofGroup: q.Group != 0, to: q.To, next: 1, scan: s.shard.Scan}
	defer func() {
		if err != nil {
			c.Close()
		}
	}()
	defer recoverFault(&err)
	if c.ofGroup {
		c.k.groups = slices.DeleteFunc(c.k.groups, func(g *group) bool { return g.id != q.Group })
	}
	if q.Start != nil {
		c.to = c.k.skippedBy(*q.Start)
	}
	if q.Options != nil {
		c.options, c.to = newOptionLoss(c.k, &q)
	}
	return c, nil
}

// Close releases the state.
func (c *LossCount) Close() { c.k.close() }

// skippedBy returns the last address that a group with this start does not get.
func (v *view) skippedBy(s Start) Address {
	switch s.Kind {
	case StartLatest:
		return v.meta.Last
	case StartAddress:
		return Address(min(max(s.At, 1)-1, uint64(v.meta.Last)))
	case StartTime:
		return min(firstSince(v.snap, &v.meta, kindMessage, v.meta.Line, Stamp(s.At)),
			firstSince(v.snap, &v.meta, kindParked, 0, Stamp(s.At))) - 1
	}
	return 0
}

// Step counts on, and reports whether the count is complete. An error is of the store.
func (c *LossCount) Step() (done bool, err error) {
	defer recoverFault(&err)
	defer c.scan()()
	m := &c.k.meta
	it := openIter(c.k.snap, appendKey1(nil, kindCount, bucketOf(c.next)), []byte{kindCount + 1})
	defer it.Close()
	c.steps, c.bytes = 0, 0
	for ok := it.First(); ok; ok = it.Next() {
		raw, err := it.Value()
		check(err)
		var count countValue
		check(count.decode(raw))
		b := lastU64(it.Key())
		c.next = max(c.next, bucketFirst(b))
		for last := min(bucketLast(b), m.Last); c.next <= last; {
			switch {
			case c.spent():
				return false, nil
			case c.next <= c.to:
				c.countAll(min(last, c.to), &count)
			case c.options == nil || c.options.takesNoMore(c.next):
				return true, nil
			default:
				c.countByOptions(last, &count)
			}
		}
	}
	return true, it.Err()
}

func (c *LossCount) spent() bool { return c.steps >= maxSearchSteps || c.bytes >= maxSearchBytes }

// standings sorts the addresses of a bucket. An address is in at most one of the first three sets.
type standings struct {
	unmatched, unfinished, dead bucketBits
	letters                     bucketBits // the unmatched messages that are never evicted
}

func (b *bucketBits) set(a Address) { b[laneOf(a)] |= positions(a, a) }

func (b *bucketBits) count() (n uint64) {
	for _, word := range b {
		n += uint64(bits.OnesCount64(word))
	}
	return n
}

// standingsTo sorts the addresses from next to last, which lie in one bucket.
func (c *LossCount) standingsTo(last Address) *standings {
	k, s := c.k, new(standings)
	for a, entry := range unmatchedIn(k.snap, &k.meta, c.next, last) {
		if s.unmatched.set(a); entry.letter {
			s.letters.set(a)
		}
		c.steps++
	}
	for _, g := range k.groups {
		dead, open := c.deadTo(g, last), c.unfinishedTo(g, last)
		for l := range lanes {
			s.unfinished[l] |= open[l] &^ dead[l] &^ s.unmatched[l]
			s.dead[l] |= dead[l]
		}
	}
	for l := range lanes {
		s.dead[l] &^= s.unfinished[l] | s.unmatched[l]
	}
	if c.steps++; c.ofGroup {
		s.unmatched = bucketBits{}
	}
	return s
}

func (c *LossCount) unfinishedTo(g *group, last Address) (open bucketBits) {
	u := newUnfinished(c.k.snap, g, c.k.gone, c.k.meta.Last)
	defer u.close()
	for l := range lanes {
		for a := firstInLane(l, max(c.next-1, g.start)); a <= last; a = u.end[l] {
			u.advance(l, a)
			open[l] |= positions(u.pos[l], min(last, u.end[l]-1))
		}
	}
	c.steps += 8
	return open
}

func (c *LossCount) deadTo(g *group, last Address) (dead bucketBits) {
	if g.c.Dead == 0 {
		return dead
	}
	it := openIter(c.k.snap, appendGroupAddressKey(nil, kindDead, g.id, c.next),
		appendGroupAddressKey(nil, kindDead, g.id, last+1))
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		dead.set(Address(lastU64(it.Key())))
		c.steps++
	}
	check(it.Err())
	return dead
}

// countAll counts every message from next to last.
func (c *LossCount) countAll(last Address, count *countValue) {
	s := c.standingsTo(last)
	switch {
	case c.key != nil:
		c.read(last, s, func(_ Address, as *uint64) bool { return as == &c.Unfinished && c.key(c.message.head.key) })
	case c.countOthers(last, s, count):
		c.Unmatched += s.unmatched.count()
		c.Unfinished += s.unfinished.count()
		c.Dead += s.dead.count()
		c.next = last + 1
	default:
		cutsBucket := c.options != nil && last < bucketLast(bucketOf(last))
		c.read(last, s, func(Address, *uint64) bool {
			if cutsBucket { // The sums of the options begin with this bucket.
				c.options.remove(c.message.head.size)
			}
			return true
		})
	}
}

// countOthers counts the stored messages from next to last that are in none of the sets. It counts nothing and returns
// false if they have to be read for that.
func (c *LossCount) countOthers(last Address, s *standings, count *countValue) bool {
	k, b := c.k, bucketOf(last)
	isLog := k.meta.Options.Mode == ModeLog
	others := count.messages + count.parked - s.unmatched.count() - s.unfinished.count() - s.dead.count()
	switch {
	case c.ofGroup, len(k.groups) > 0 && !isLog && c.next > k.kept:
	case c.next > max(bucketFirst(b), 1) || last < min(bucketLast(b), k.meta.Last):
		return false
	case len(k.groups) == 0:
		c.Unfinished += others
	case isLog && slices.ContainsFunc(k.groups, func(g *group) bool { return !g.sifts() && g.start < c.next }):
		c.Finished += others
	default:
		return false
	}
	return true
}

// countByOptions counts the messages from next to last that the new options take.
func (c *LossCount) countByOptions(last Address, count *countValue) {
	s, o := c.standingsTo(last), c.options
	switch {
	case o.takesByContent(c.next, s):
	case !o.leavesLog || c.countOthers(last, s, count):
		c.next = last + 1
		return
	}
	c.read(last, s, func(a Address, _ *uint64) bool { return o.takes(a, &c.message, s) })
}

// read counts the messages from next to last that takes accepts, as far as the step goes. takes finds the message in
// c.message, and gets the counter that the message belongs to.
func (c *LossCount) read(last Address, s *standings, takes func(a Address, as *uint64) bool) {
	c.steps = min(c.steps, maxSearchSteps/2) // Sorting a bucket must leave room for reading it.
	for a, at := range storedFrom(c.k.snap, &c.k.meta, c.next) {
		if a > last {
			break
		}
		if c.next = a; c.spent() {
			return
		}
		value := at.value()
		c.steps, c.bytes = c.steps+1, c.bytes+len(value)
		c.message.read(value)
		if as := c.counterOf(a, s); as != nil && takes(a, as) {
			*as++
		}
	}
	c.next = last + 1
}

// counterOf returns the counter of c.message, or nil if the message is about to be deleted anyway.
func (c *LossCount) counterOf(a Address, s *standings) *uint64 {
	k := c.k
	selects := func(g *group) bool { return a > g.start && g.matches(g.present, &c.message) }
	switch {
	case s.unmatched.has(a):
		return &c.Unmatched
	case s.unfinished.has(a):
		return &c.Unfinished
	case s.dead.has(a):
		return &c.Dead
	case c.ofGroup:
		return nil
	case len(k.groups) == 0:
		return &c.Unfinished
	case k.meta.Options.Mode == ModeWork && a > k.kept:
		return nil
	case slices.ContainsFunc(k.groups, selects):
		return &c.Finished
	}
	return &c.Unmatched
}
