package queue

// OldestStored is Oldest for a shard without groups: it finds the stored message that has been deliverable for longest,
// and since when. It reads a bounded number of keys, and no body.
func (s *QueueStateMachine) OldestStored(now Stamp) (a Address, since Stamp, found bool, err error) {
	defer recoverFault(&err)
	v := s.shortView(0)
	defer v.close()
	offer := func(at Address, stamp Stamp) {
		if stamp <= now && (!found || stamp < since) {
			a, since, found = at, stamp, true
		}
	}
	from := Address(1)
	if v.meta.sweeping {
		from = v.meta.purgedTo + 1
	}
	v.offerFirst(kindMessage, max(from, v.meta.Line+1), 1, offer)
	if v.meta.Counters.Parked > v.meta.Counters.Delayed {
		v.offerFirst(kindParked, from, maxDueSeen, offer)
	}
	if v.meta.Counters.Delayed == 0 {
		return a, since, found, nil
	}
	due, err := s.Due(DelayedKey{}, now, 1)
	for _, k := range due {
		offer(k.Address, k.VisibleAt)
	}
	return a, since, found, err
}

// offerFirst offers up to n messages of a kind from an address on, each with the time from which it is deliverable.
func (v *view) offerFirst(kind byte, from Address, n int, offer func(Address, Stamp)) {
	c := keyCursor{r: v.snap, prefix: []byte{kind}, some: true}
	defer c.close()
	for ; n > 0 && (c.has(from) || c.at <= MaxAddress); n-- {
		h, err := readHead(c.head())
		check(err)
		offer(c.at, max(h.stamp, h.visibleAt))
		from = c.at + 1
	}
}
