package queue

import "github.com/tierq/tierq/queue/store"

// maxAgedBytes bounds the parked messages that one look for old messages reads, beside maxListSteps.
const maxAgedBytes = 64 << 20

// retained finds up to where log mode's retention drops: by age, messages and bytes.
func (k *housekeeper) retained(c *Chores) {
	empty := emptyTo(k.snap, &k.meta)
	to := max(k.beyondAge(c, empty), beyondSize(k.snap, &k.meta))
	if to <= empty {
		to = k.beyondBytes(c)
	} else if k.meta.Options.RetainBytes > 0 && k.meta.Counters.Bytes > k.meta.Options.RetainBytes+maxReadBytes {
		c.More = true
	}
	if to > empty {
		c.DropTo = to
	}
}

// beyondBytes finds an address within the oldest bucket, if much more than the retained bytes is stored: a bucket of
// large messages has gigabytes.
func (k *housekeeper) beyondBytes(c *Chores) (to Address) {
	keep, stored := k.meta.Options.RetainBytes, k.meta.Counters.Bytes
	if keep == 0 || stored <= keep+maxReadBytes {
		return 0
	}
	var read uint64
	eachStored(k.snap, &k.meta, func(a Address, h *messageHead) bool {
		if stored-read-h.size < keep {
			return false
		}
		to, read = a, read+h.size
		c.More = read >= maxReadBytes
		return !c.More
	})
	return to
}

// beyondAge finds an address up to which every message has been due for the retention age. Nothing is stored up to
// empty.
func (k *housekeeper) beyondAge(c *Chores, empty Address) Address {
	age := Stamp(k.meta.Options.RetainMs)
	if age == 0 || k.now <= age {
		return 0
	}
	inPlace, old := firstSince(k.snap, &k.meta, kindMessage, k.meta.Line, k.now-age)-1, true
	walked := walkParked(k.snap, empty, inPlace, maxListSteps, maxAgedBytes, func(_ Address, value []byte) bool {
		h, err := readHead(value)
		check(err)
		old = h.life().begin+age < k.now
		return old
	})
	to := walked
	for _, g := range k.groups {
		to = belowRedriven(k.snap, g, to, age, k.now)
	}
	c.More = old && to == walked && walked < inPlace
	return to
}

// belowRedriven lowers an address until no message at or below it was redriven in a group within the retention age.
// A redrive below LevelLife stores no time and counts as recent.
func belowRedriven(r store.Reader, g *group, to Address, age, now Stamp) Address {
	if g.c.Retrying == 0 || g.c.Redriven == 0 {
		return to
	}
	it := openIter(r, appendGroupAddressKey(nil, kindRetry, g.id, 0), appendGroupAddressKey(nil, kindRetry, g.id, to+1))
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		value, err := it.Value()
		check(err)
		s, err := readRetryState(value)
		check(err)
		if s.Round > 0 && (s.RedrivenAt == 0 || s.RedrivenAt+age >= now) {
			return Address(lastU64(it.Key())) - 1
		}
	}
	check(it.Err())
	return to
}

// spareRedriven lowers a drop by age: a redrive may have been applied since the housekeeper decided on the drop.
func (t *tx) spareRedriven(to Address) Address {
	age := Stamp(t.meta.Options.RetainMs)
	if t.meta.FormatLevel < LevelLife || age == 0 || to == 0 {
		return to
	}
	spared := to
	for _, id := range t.liveGroups() {
		spared = belowRedriven(t.r, t.group(id), spared, age, t.now())
	}
	t.writeCounts()
	return max(spared, min(to, beyondSize(t.r, &t.meta)))
}

// beyondSize finds the last address of the newest bucket without which a limit of retention is still reached.
func beyondSize(r store.Reader, m *metaValue) (to Address) {
	o, messages, bytes := &m.Options, m.Counters.Messages, m.Counters.Bytes
	if (o.RetainMessages == 0 || messages <= o.RetainMessages) && (o.RetainBytes == 0 || bytes <= o.RetainBytes) {
		return 0
	}
	it := openIter(r, []byte{kindCount}, []byte{kindCount + 1})
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		raw, err := it.Value()
		check(err)
		var v countValue
		check(v.decode(raw))
		messages, bytes = messages-v.messages-v.parked, bytes-v.bytes-v.parkedBytes
		enough := o.RetainMessages > 0 && messages >= o.RetainMessages || o.RetainBytes > 0 && bytes >= o.RetainBytes
		if last := bucketLast(lastU64(it.Key())); enough && last < m.Last {
			to = last
			continue
		}
		break
	}
	check(it.Err())
	return to
}
