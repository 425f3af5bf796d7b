package queue

// From LevelCollect on, a work queue removes finished messages wherever they lie, also above unfinished ones.
//
// An Ack reads no message. It only notes the address in meta.unchecked. A Retention moves the notes up to its
// ReclaimLine into meta.checking, and every Retention takes one bounded step through those. New notes wait for the next
// pass, so busy addresses cannot starve others. An Enqueue that lacks room takes such steps itself, before it drops or
// refuses anything.

// SetUpMs is how long a work queue keeps the stored messages that its first group has skipped, for a group that starts
// earlier. Part of the format.
const SetUpMs = 5 * 60 * 1000

// maxRoomSteps bounds the steps of one Enqueue. Part of the format.
const maxRoomSteps = 16

// reclaims says whether the shard removes what all of its groups have finished.
func (m *metaValue) reclaims(groups int) bool { return m.Options.Mode == ModeWork && groups > 0 }

// uncollected says whether a finished message may be stored that only a collection finds.
func (m *metaValue) uncollected() bool { return !m.unchecked.empty() || !m.checking.empty() }

// kept is the address up to which messages wait for a group that starts earlier than these, or has another filter; 0
// for none. From LevelKeep on the unmatched index keeps what a filter refuses, unless the set-up began before. A
// review keeps its messages too.
func (m *metaValue) kept(groups []*group) Address {
	to, indexed := m.KeptTo, m.FormatLevel >= LevelKeep && m.keepsNewUntil == 0 && m.keptUnmatched == 0
	for _, g := range groups {
		if indexed || !g.sifts() {
			to = min(to, g.start)
		}
	}
	return max(to, m.ReviewTo)
}

func (t *tx) kept() Address {
	if t.meta.KeptTo == 0 {
		return t.meta.ReviewTo
	}
	return t.meta.kept(t.allGroups())
}

func (t *tx) allGroups() []*group {
	groups := make([]*group, len(t.liveGroups()))
	for i, id := range t.liveGroups() {
		groups[i] = t.group(id)
	}
	return groups
}

// keepSkipped keeps the messages that a queue's first group skips: those below its start, and those that its filter
// refuses. Below LevelKeep a filter keeps all stored ones instead, and those of the next moments.
func (t *tx) keepSkipped(first *group) {
	switch m := &t.meta; {
	case m.FormatLevel < LevelCollect || m.Options.Mode != ModeWork:
		t.reviewAll()
	case m.FormatLevel >= LevelKeep:
		if first.assigned(m) < m.Counters.Messages {
			m.KeptTo, m.KeptUntil = first.start, t.now()+SetUpMs
		}
	case !first.sifts():
		m.KeptTo, m.KeptUntil = first.start, t.now()+SetUpMs
	case m.Counters.Messages > 0:
		m.KeptTo, m.KeptUntil, m.keepsNewUntil = m.Last, t.now()+SetUpMs, t.now()+KeepsNewMs
	default:
		m.KeptTo, m.KeptUntil, m.keepsNewUntil = 0, t.now()+KeepsNewMs, t.now()+KeepsNewMs
	}
}

// endSetUp gives the kept messages up once their time is over.
func (t *tx) endSetUp() {
	m := &t.meta
	if m.KeptUntil == 0 || t.clamped || m.KeptUntil > m.Clock {
		return
	}
	if m.KeptTo != 0 {
		t.mayBeFinished(1, m.KeptTo)
	}
	if m.keptUnmatched != 0 && m.reclaims(len(t.liveGroups())) {
		m.Unmatched, m.UnmatchedAt = m.Unmatched+m.keptUnmatched, t.now()
	}
	m.KeptTo, m.KeptUntil, m.keepsNewUntil, m.keptUnmatched = 0, 0, 0, 0
}

// mayBeFinished notes addresses whose messages may have lost their last group.
//
// An Ack deletes a parked message itself. From format level 8, a dense Ack leaves parked messages other than dead
// letters to collection. A dense Ack has at least 64 addresses, and at least one for each bucket that it spans. Delayed
// messages are acked in time order, so each deletion would need a seek, whereas collection works in address order.
func (t *tx) mayBeFinished(first, last Address) {
	if m := &t.meta; m.FormatLevel >= LevelCollect && m.Options.Mode == ModeWork {
		m.unchecked.add(first, last)
	}
}

// reviewAll follows a change of the rules or of the groups: any message may be unwanted now.
func (t *tx) reviewAll() {
	t.mayBeFinished(1, t.meta.Last)
	t.lives.touched.add(1, t.meta.Last)
	t.lives.reread = t.lives.reread || t.meta.FormatLevel < LevelCollect && t.meta.Counters.Parked > 0
}

// beginCollecting takes over a state of a lower level, which has noted nothing.
func (t *tx) beginCollecting() {
	t.meta.expiringTo = t.meta.Last
	t.mayBeFinished(1, t.meta.Last)
}

// collect takes one step of the pass under way, or else begins a pass over the notes up to an address.
func (t *tx) collect(to Address) {
	m := &t.meta
	if m.checking.empty() {
		if m.checking = m.unchecked.take(to); m.checking.empty() {
			return
		}
	}
	t.writeCounts()
	search := finishedSearch{r: t.r, meta: m, groups: t.allGroups(), gone: t.goneSet()}
	t.removeFinished(search.step(&m.checking))
}

// collectForRoom collects, sifts and evicts until more messages fit. It returns false if they do not fit, and finished
// or unmatched ones may be left.
//
// Only a command that may drop evicts for its own messages. Any other may yet be refused, so the next command evicts
// for what was stored.
//
// The Enqueue returns BACKPRESSURE if maxRoomSteps steps free too little and more remains to be collected.
//
// An Enqueue evicts unmatched messages if it lacks space, or if housekeeping is 8 MiB behind.
func (t *tx) collectForRoom(messages, bytes uint64, drops bool) bool {
	var coming reserve
	if drops {
		coming = reserve{messages, bytes}
	}
	m := &t.meta
	for steps := 0; overflows(&m.Options, &m.Counters, messages, bytes); steps++ {
		switch {
		case steps == maxRoomSteps:
			_, _, unsifted := siftSpan(t.allGroups(), m.Last)
			wanted := m.WantedCounters()
			return !overflows(&m.Options, &wanted, messages, bytes) ||
				!m.uncollected() && !unsifted && !m.reviewing() && m.UnmatchedKept.Messages == 0
		case m.uncollected():
			t.collect(m.Last)
		case m.Options.Mode != ModeWork || !t.sift() && !t.evictForRoom(coming.messages, coming.bytes):
			return true
		}
	}
	return true
}

// removeFinished deletes what a search has found. Neighbours share a range delete, and ranges of the gone set.
func (t *tx) removeFinished(list []finished) {
	c, run := &t.meta.Counters, AddressRange{First: 1}
	flush := func() {
		if run.First > run.Last {
			return
		}
		t.deleteInPlace(run.First, run.Last)
		for a := run.First; a <= run.Last && a < run.First+lanes; a++ {
			t.fillGone(a, firstInLane(laneOf(a), run.Last))
		}
	}
	for i := range list {
		x := &list[i]
		c.Reclaimed += x.messages
		if x.parked {
			t.deleteMessage(x.First, true, &x.head)
			continue
		}
		count := t.count(x.First)
		count.messages, count.bytes = count.messages-x.messages, count.bytes-x.bytes
		c.Messages, c.Bytes = c.Messages-x.messages, c.Bytes-x.bytes
		if x.First != run.Last+1 {
			flush()
			run.First = x.First
		}
		run.Last = x.Last
	}
	flush()
}

// WantedUsage is Usage without the messages that every group has finished and that are still stored. The call reads
// those messages, at most as many as an Enqueue would.
//
// The byte quota calls WantedUsage before it refuses a publish.
func (s *QueueStateMachine) WantedUsage() (u Usage, err error) {
	defer recoverFault(&err)
	s.mu.RLock()
	u = s.usageLocked()
	if !s.meta.uncollected() || s.imp != nil {
		s.mu.RUnlock()
		return u, nil
	}
	k := s.everythingLocked()
	s.mu.RUnlock()
	defer k.close()
	spans := k.meta.checking
	for _, r := range k.meta.unchecked.spans() {
		spans.add(r.First, r.Last)
	}
	search := finishedSearch{r: k.snap, meta: &k.meta, groups: k.groups, gone: k.gone}
	for steps := 0; !spans.empty() && steps < maxRoomSteps; steps++ {
		for _, x := range search.step(&spans) {
			u.Bytes -= x.bytes
			u.OverheadBytes -= x.messages * messageCharge
			if x.head.flags&messageDelayed != 0 {
				u.OverheadBytes -= recordCharge
			}
		}
	}
	return u, nil
}
