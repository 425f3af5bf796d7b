package queue

import "slices"

// A message enters the unmatched index in its Enqueue, so that it needs no room. The sift indexes the others: stored
// messages that meet a filter later, and those beyond an Enqueue's bound of judgements.

// findUnmatched returns the messages of a command that no group's filter matches.
func (t *tx) findUnmatched(c *Enqueue) (unmatched map[*Message]bool) {
	takesAll := func(id GroupID) bool { return t.group(id).present == nil }
	if ids := t.liveGroups(); !t.meta.keepsUnmatched() || len(ids) == 0 || slices.ContainsFunc(ids, takesAll) {
		return nil
	}
	var message candidate
	groups, judgements := t.allGroups(), 0
	matches := func(g *group) bool {
		judgements += message.cost() * g.judgementWeight()
		return g.present.match(&message)
	}
	for i := range c.Publishes {
		p := &c.Publishes[i]
		for j := 0; j < len(p.Messages) && p.Only == "" && judgements < maxJudgements; j++ {
			if message.set(&p.Messages[j]); slices.ContainsFunc(groups, matches) {
				continue
			}
			if unmatched == nil {
				unmatched = make(map[*Message]bool, len(p.Messages))
			}
			unmatched[&p.Messages[j]] = p.Producer.Kind != ProducerOutbox && !p.Whole
		}
	}
	return unmatched
}

// set takes what filters look at in a message that is not stored yet.
func (c *candidate) set(m *Message) {
	c.head.key, c.headers, c.body = m.Key, c.headers[:0], c.body[:0] // The names are copied into the body's array.
	for _, h := range m.Headers {
		c.body = append(c.body, h.Name...)
		c.headers = append(c.headers, [2][]byte{c.body[len(c.body)-len(h.Name):], h.Value})
	}
}

// replacesUnmatched says whether a group matches a new message whose dedup id belongs to an unmatched one. A producer
// that publishes again after a filter was corrected must get through.
func (t *tx) replacesUnmatched(m *Message, first Address) bool {
	if _, unmatched := t.unmatched[m]; unmatched || first > t.s.meta.Last {
		return false
	}
	sifted, _, _ := siftSpan(t.allGroups(), t.meta.Last)
	return t.isUnmatched(first) && t.has(t.unseenKey(first)) && (first <= sifted || !t.anyMatches(first))
}

// anyMatches says whether a group that has yet to sift a stored message wants it.
func (t *tx) anyMatches(a Address) bool {
	var message candidate
	value, _, _ := t.stored(a)
	check(verifyChecksum(a, value))
	message.read(value)
	return slices.ContainsFunc(t.allGroups(), func(g *group) bool {
		return g.behind(a) && g.matches(g.filterAt(a), &message)
	})
}

// index brings the entry of the sift's message up to date with what the judges have found.
func (s *sifter) index(a Address, matched, refused bool) {
	switch indexed := s.indexed.has(a); {
	case indexed && matched:
		s.unindex(a)
	case indexed, !refused:
		return
	case !matched && s.noGroupMatches(a) && s.keepUnmatched(a, &s.message.head):
		return
	}
	s.mayBeFinished(a, a)
}

// noGroupMatches judges the sift's message for every group that owns it. If an earlier filter is not remembered,
// only a finished message of the backlog counts as refused: its Enqueue has judged any other.
func (s *sifter) noGroupMatches(a Address) bool {
	return !slices.ContainsFunc(s.groups, func(g *group) bool {
		former, known := s.histories.of(g.id).at(a)
		switch s.judgements += s.message.cost() * g.judgementWeight(); {
		case a <= g.start:
			return false
		case known:
			return g.matches(former, &s.message) || isRecovered(s.r, &s.meta, a, g.id)
		case a <= min(g.sifted, g.changedAt), !g.sifts() && g.c.Skipped > 0:
			return a > s.meta.backlog.to || !s.isFinished(g, a)
		case a > g.sifted:
			return g.matches(g.filterAt(a), &s.message)
		}
		return g.matches(g.present, &s.message)
	})
}
