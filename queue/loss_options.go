package queue

import (
	"cmp"
	"strconv"
)

// excess is how much is stored beyond a queue's limits.
type excess struct{ messages, bytes uint64 }

func excessOf(o *QueueOptions, c Counters) (e excess) {
	if o.MaxMessages != 0 {
		e.messages = c.Messages - min(c.Messages, o.MaxMessages)
	}
	e.bytes = c.Bytes - min(c.Bytes, o.MaxBytes)
	return e
}

func (e *excess) any() bool { return *e != excess{} }

func (e *excess) remove(size uint64) {
	e.messages, e.bytes = e.messages-min(e.messages, 1), e.bytes-min(e.bytes, size)
}

// optionLoss says which messages new options remove. It must see the messages in address order, because the rules that
// go by size remove the oldest first. It follows retain.go, unmatched_evict.go, drop.go and retained.go.
type optionLoss struct {
	LossQuery
	meta metaValue // with the new options

	leavesLog bool
	// retainedBytes is what a log stores beyond its retention by bytes.
	retainedBytes uint64
	// Unmatched messages go if they are too old, beyond their own bound, or in the way of the queue's limits.
	evicts      bool
	beyondBound uint64
	crowd       excess
	// drop is what the next publishes drop.
	drop excess
	// expiresTo is the last address that a shorter TTL can end.
	expiresTo Address
}

// newOptionLoss also returns an address up to which the options remove every message.
func newOptionLoss(k *housekeeper, q *LossQuery) (o *optionLoss, to Address) {
	was, next := &k.meta.Options, q.Options
	o = &optionLoss{LossQuery: *q, meta: k.meta, leavesLog: next.leavesLog(was) && len(k.groups) > 0}
	o.meta.Options = *next
	left := k.meta.Counters
	if next.retainsLess(was) {
		to = o.retainedAbove(k)
		left = storedFromBucket(k, bucketOf(to+1))
		if next.RetainBytes != 0 && left.Bytes > next.RetainBytes+maxReadBytes {
			o.retainedBytes = left.Bytes - next.RetainBytes
		}
	}
	if next.holdsLess(was) {
		left = withoutFinished(k, left)
		if o.crowd = excessOf(next, left); next.Overflow == OverflowDropOldest && next.Mode == ModeWork {
			o.drop = excessOf(next, k.meta.UnmatchedKept.takenFrom(left))
		} else if next.Overflow == OverflowDropOldest {
			o.drop = o.crowd
		}
	}
	o.beyondBound = o.meta.beyondBound()
	o.evicts = next.Mode == ModeWork && k.meta.UnmatchedKept.Messages > 0 &&
		(next.keepsLessUnmatched(was) || o.crowd.any())
	if ttl := Stamp(next.TTLMs); isTighter(next.TTLMs, was.TTLMs) && ttl < q.Now {
		if o.expiresTo = k.skippedBy(Start{Kind: StartTime, At: uint64(q.Now - ttl + 1)}); q.AgeHeader != "" {
			o.expiresTo = k.meta.Last
		}
	}
	return o, to
}

// retainedAbove returns the address up to which a log's retention by age and by whole buckets drops.
func (o *optionLoss) retainedAbove(k *housekeeper) Address {
	next := housekeeper{view: &view{meta: o.meta, gone: k.gone, snap: k.snap}, groups: k.groups, now: o.Now}
	to := emptyTo(k.snap, &k.meta)
	for c := (Chores{More: true}); c.More; {
		c.More = false
		aged := next.beyondAge(&c, to)
		to, c.More = max(to, aged), c.More && aged > to
	}
	return max(to, beyondSize(k.snap, &o.meta))
}

// storedFromBucket sums the stored messages from a bucket on.
func storedFromBucket(k *housekeeper, first uint64) (c Counters) {
	it := openIter(k.snap, appendKey1(nil, kindCount, first), []byte{kindCount + 1})
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		raw, err := it.Value()
		check(err)
		var v countValue
		check(v.decode(raw))
		c.Messages, c.Bytes = c.Messages+v.messages+v.parked, c.Bytes+v.bytes+v.parkedBytes
	}
	check(it.Err())
	return c
}

// withoutFinished leaves out what a work queue collects before it drops or evicts a message.
func withoutFinished(k *housekeeper, c Counters) Counters {
	var spans spanSet
	spans.add(1, k.meta.Last)
	search := finishedSearch{r: k.snap, meta: &k.meta, groups: k.groups, gone: k.gone}
	for steps := 0; k.meta.uncollected() && !spans.empty() && steps < maxRoomSteps; steps++ {
		for _, x := range search.step(&spans) {
			c.Messages, c.Bytes = c.Messages-min(c.Messages, x.messages), c.Bytes-min(c.Bytes, x.bytes)
		}
	}
	return c
}

// takesNoMore reports whether every message from an address on stays.
func (o *optionLoss) takesNoMore(from Address) bool {
	return !o.leavesLog && !o.evicts && !o.takesByContent(from, new(standings))
}

// takesByContent reports whether the size or age of a message in a bucket, from an address on, can decide its end.
func (o *optionLoss) takesByContent(from Address, s *standings) bool {
	return o.retainedBytes > 0 || o.drop.any() || from <= o.expiresTo || o.evicts && s.unmatched != bucketBits{}
}

// takes reports whether the options remove a message.
func (o *optionLoss) takes(a Address, m *candidate, s *standings) bool {
	size, dead := m.head.size, s.dead.has(a)
	if o.meta.Options.Mode == ModeWork && s.unmatched.has(a) && !s.letters.has(a) {
		evicted := o.evicts && (o.crowd.any() || o.isBeyondKeeping(a, &m.head)) || o.expires(m)
		if evicted && a > o.meta.backlog.to {
			o.beyondBound -= min(o.beyondBound, size+messageCharge)
		}
		if evicted {
			o.crowd.remove(size)
		}
		return evicted
	}
	if size > o.retainedBytes {
		o.retainedBytes = 0
	}
	taken := o.retainedBytes > 0 || o.drop.any() || !dead && o.expires(m) ||
		o.leavesLog && !dead && !s.unfinished.has(a)
	if taken {
		o.remove(size)
	}
	return taken
}

// remove notes that a message of a size goes.
func (o *optionLoss) remove(size uint64) {
	o.retainedBytes -= min(o.retainedBytes, size)
	o.drop.remove(size)
}

func (o *optionLoss) isBeyondKeeping(a Address, h *messageHead) bool {
	since := o.meta.agesFrom(a, unmatchedEntry{published: h.stamp})
	if o.meta.FormatLevel >= LevelEnds {
		since = max(since, h.visibleAt)
	}
	return a > o.meta.backlog.to && o.beyondBound > 0 || o.meta.keptUntil(since) <= o.Now
}

// expires reports whether a message of SQS is too old for the new TTL. Other messages keep the TTL that they have.
func (o *optionLoss) expires(m *candidate) bool {
	if o.expiresTo == 0 || !m.head.ofSQS {
		return false
	}
	sent := m.head.stamp
	for _, h := range m.headers {
		if o.AgeHeader != "" && string(h[0]) == o.AgeHeader {
			first, _ := strconv.ParseUint(string(h[1]), 10, 63)
			sent = cmp.Or(Stamp(first), sent)
		}
	}
	return o.ThroughSQS && sent+Stamp(o.meta.Options.TTLMs) <= o.Now || o.meta.lifeOf(&m.head).over(o.Now)
}
