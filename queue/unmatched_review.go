package queue

import "slices"

// A group takes the messages that it matches out of the unmatched index. If the group is deleted, or reset to a later
// start, those that it has not finished must be kept as if the group had never existed. From LevelEnds on, a *review*
// therefore judges the stored messages again, in bounded steps that run with the sift. No message up to Meta.ReviewTo
// is collected meanwhile.

// reviewing says whether a review is under way.
func (m *Meta) reviewing() bool { return m.ReviewFrom < m.ReviewTo }

// judgedTo is the address up to which the unmatched index is up to date.
func (t *tx) judgedTo() Address {
	sifted, _, _ := siftSpan(t.allGroups(), t.meta.Last)
	if t.meta.reviewing() {
		return min(sifted, t.meta.ReviewFrom)
	}
	return sifted
}

// beginReview starts a review of the messages up to an address, which a group is about to give up.
//
// Only the first step can ask the group which messages it has finished. Later steps keep an acked message too, if the
// collection has not removed it yet.
func (t *tx) beginReview(id GroupID, to Address) {
	m := &t.meta
	refuses := func(g *group) bool { return g.id != id && (g.sifts() || g.c.Skipped > 0) }
	if m.FormatLevel < LevelEnds || !m.keepsUnmatched() || !slices.ContainsFunc(t.allGroups(), refuses) {
		return
	}
	t.sift() // A later sift would find no group for the messages that this one has just acked.
	g := t.group(id)
	from := max(g.wm.Floor(), g.start)
	if from >= to || g.unfinished(m)+g.c.Dead == 0 {
		return
	}
	t.beginBacklog()
	if m.reviewing() { // The steps of the earlier review must not depend on this group.
		m.ReviewFrom, m.ReviewTo = min(m.ReviewFrom, from), max(m.ReviewTo, to)
		return
	}
	m.ReviewFrom, m.ReviewTo = from, to
	t.review(g)
}

// review takes one step, and says whether a review was under way. leaving is nil after the first step.
func (t *tx) review(leaving *group) bool {
	m := &t.meta
	if !m.reviewing() {
		return false
	}
	s := sifter{tx: t, indexed: unmatchedCursor(t.r, m), histories: filterHistories{r: t.r}}
	defer s.indexed.close()
	s.groups = slices.DeleteFunc(t.allGroups(), func(g *group) bool { return g == leaving })
	if m.keepsUnmatched() && len(s.groups) > 0 {
		m.ReviewFrom = s.reviewFrom(m.ReviewFrom+1, leaving)
	} else {
		m.ReviewFrom = m.ReviewTo
	}
	if !m.reviewing() {
		t.mayBeFinished(1, m.ReviewTo)
		m.ReviewFrom, m.ReviewTo = 0, 0
	}
	return true
}

// reviewFrom indexes stored messages until a bound is reached, and returns the address up to which it has come.
func (s *sifter) reviewFrom(from Address, leaving *group) Address {
	unfinished := func(Address) bool { return true }
	if leaving != nil {
		walk := newUnfinished(s.r, leaving, s.goneSet(), s.meta.Last)
		defer walk.close()
		unfinished = walk.has
	}
	messages, bytes := 0, 0
	for a, at := range storedFrom(s.r, &s.meta, from) {
		if a > s.meta.ReviewTo {
			break
		}
		if messages >= maxSifted || bytes >= maxReadBytes || s.judgements >= maxJudgements {
			return a - 1
		}
		value := at.value()
		if messages, bytes = messages+1, bytes+len(value); s.indexed.has(a) || !unfinished(a) {
			continue
		}
		check(verifyChecksum(a, value))
		if s.message.read(value); s.allRefused(a) {
			s.message.head.flags &^= messageDied // The group that it died in has given it up.
			s.keepUnmatched(a, &s.message.head)
		}
	}
	return s.meta.ReviewTo
}

// allRefused says whether some group owns the sift's message, and the filter of each such group has refused it.
func (s *sifter) allRefused(a Address) (refused bool) {
	for _, g := range s.groups {
		if s.judgements += s.message.cost() * g.judgementWeight(); a <= g.start {
			continue
		}
		if !s.histories.of(g.id).refused(g, a, &s.message) || isRecovered(s.r, &s.meta, a, g.id) {
			return false
		}
		refused = true
	}
	return refused
}
