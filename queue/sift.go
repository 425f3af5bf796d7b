package queue

// A home passes the messages that its group's filter refuses, and writes nothing. The *sift* finishes them, also for a
// group without a consumer. Every Retention takes one bounded step, and so does an Enqueue that lacks room.

// Bounds of one step of the sift, beside maxReadBytes. Part of the format.
const maxJudgements = 256 << 10

var maxSifted = 4 << 10 // messages. Publishes wait behind a step, so a step is short. Tests lower the bound.

// KeepsNewMs is for how long after the creation of a work queue's first group, if that has a filter, new messages that
// no group matches are kept for further groups, below LevelKeep. Part of the format.
const KeepsNewMs = 10_000

// unsifted says whether messages wait for the sift of some group.
func (s *QueueStateMachine) unsifted() bool {
	for _, id := range s.ids {
		if s.groups[id].behind(s.meta.Last) {
			return true
		}
	}
	return s.meta.reviewing()
}

// siftSpan returns the least and the greatest address that the groups which are behind have sifted.
func siftSpan(groups []*group, last Address) (low, high Address, some bool) {
	low = last
	for _, g := range groups {
		if g.behind(last) {
			low, high, some = min(low, g.sifted), max(high, g.sifted), true
		}
	}
	return low, high, some
}

// sift takes one step, and says whether any group was behind. If the groups stand at different addresses, half of the
// step goes to those in front: a new group's backlog must not hold the others up. A review takes its step too.
func (t *tx) sift() bool {
	low, high, some := siftSpan(t.allGroups(), t.meta.Last)
	switch {
	case !some:
	case low == high:
		t.siftAbove(low, 1)
	default:
		t.siftAbove(high, 2)
		t.siftAbove(low, 2)
	}
	return t.review(nil) || some
}

// judge is one group in a step of the sift.
type judge struct {
	*group
	weight      int // what a judgement costs: 1 for a short filter
	walk        *unfinished
	retry, dead keyCursor
	// The refused messages as ranges of lanes. A lane's last range is in open, and may grow.
	ranges  []laneRange
	open    [lanes]laneRange
	refused uint64
}

// refuse notes a message that the filter does not match, unless the group is done with it or has decided on it.
func (j *judge) refuse(a Address) bool {
	if !j.walk.has(a) || j.retry.has(a) || j.dead.has(a) {
		return false
	}
	switch r := &j.open[laneOf(a)]; {
	case r.last == 0:
		*r = laneRange{a, a}
	case r.last+lanes == a:
		r.last = a
	default:
		j.ranges, *r = append(j.ranges, *r), laneRange{a, a}
	}
	j.refused++
	return true
}

// sifter reads each message once for all groups that have come to it.
type sifter struct {
	*tx
	groups     []*group
	judges     []*judge
	from       Address
	message    candidate
	indexed    keyCursor // the unmatched index
	histories  filterHistories
	judgements int
}

// siftAbove sifts, with one of so many shares of a step, for the groups that have sifted up to an address or further.
func (t *tx) siftAbove(from Address, shares int) {
	s := sifter{tx: t, groups: t.allGroups(), from: from, indexed: unmatchedCursor(t.r, &t.meta)}
	s.histories.r = t.r
	defer s.indexed.close()
	for _, g := range s.groups {
		if g.behind(t.meta.Last) && g.sifted >= from {
			s.judges = append(s.judges, t.newJudge(g))
		}
	}
	to := s.read(shares)
	for _, j := range s.judges {
		if j.sifted < to {
			t.skip(j, to)
		}
	}
}

func (t *tx) newJudge(g *group) *judge {
	j := &judge{group: g, weight: g.judgementWeight(), walk: newUnfinished(t.r, g, t.goneSet(), t.meta.Last),
		retry: groupCursorOf(t.r, kindRetry, g.id, g.c.Retrying > 0),
		dead:  groupCursorOf(t.r, kindDead, g.id, g.c.Dead > 0)}
	j.retry.reach, j.dead.reach = finishReach, finishReach
	return j
}

func (g *group) judgementWeight() int { return 1 + max(len(g.config.Filter), len(g.former))/64 }

// read judges stored messages until a bound is reached, and returns the address up to which it has come.
func (s *sifter) read(shares int) Address {
	defer func() {
		for _, j := range s.judges {
			j.walk.close()
			j.retry.close()
			j.dead.close()
		}
	}()
	messages, bytes := 0, 0
	for a, at := range storedFrom(s.r, &s.meta, s.from+1) {
		if messages >= maxSifted/shares || bytes >= maxReadBytes/shares || s.judgements >= maxJudgements/shares {
			return a - 1
		}
		value := at.value()
		check(verifyChecksum(a, value)) // A damaged header must not end a message.
		s.message.read(value)
		s.judge(a)
		messages, bytes = messages+1, bytes+len(value)
	}
	return s.meta.Last
}

func (s *sifter) judge(a Address) {
	matched, refused, cost := false, false, s.message.cost()
	for _, j := range s.judges {
		if a <= j.sifted {
			continue
		}
		if s.judgements += cost * j.weight; j.matches(j.filterAt(a), &s.message) {
			matched = true
		} else if j.refuse(a) {
			refused = true
		}
	}
	if s.meta.keepsUnmatched() {
		s.index(a, matched, refused)
		return
	}
	if !refused {
		return
	}
	if s.mayBeFinished(a, a); !matched && s.meta.Options.Mode == ModeWork && s.othersRefused(a, cost) {
		s.meta.countUnmatched(a, s.message.head.stamp, s.now())
	}
}

// othersRefused says whether every group that owns a message, and does not judge it now, has refused it before.
func (s *sifter) othersRefused(a Address, cost int) bool {
	for _, g := range s.groups {
		if a <= g.start || g.sifts() && s.from <= g.sifted && g.sifted < a {
			continue
		}
		if s.judgements += cost * g.judgementWeight(); !g.hasRefused(a, &s.message) {
			return false
		}
	}
	return true
}

// skip finishes what a judge has refused. Collection removes the messages that nobody wants any more.
func (t *tx) skip(j *judge, to Address) {
	g := t.edit(j.id)
	for _, r := range append(j.ranges, j.open[:]...) {
		switch l := laneOf(r.first); {
		case r.last == 0:
		case r.first == g.next[l]:
			g.setNext(l, t.freeFrom(g, r.last+lanes))
		default:
			t.addRange(g.done, r)
		}
	}
	g.c.Skipped += j.refused
	g.advance(to)
}

// countUnmatched counts a message that no group matches, below LevelKeep. One that is kept for further groups counts
// when the set-up ends.
func (m *metaValue) countUnmatched(a Address, published, now Stamp) {
	if published < m.keepsNewUntil {
		m.KeptTo = max(m.KeptTo, a)
	}
	if a <= m.KeptTo {
		m.keptUnmatched++
		return
	}
	m.Unmatched, m.UnmatchedAt = m.Unmatched+1, now
}
