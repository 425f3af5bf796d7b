package queue

// recipient names the group to which a letter has returned from a dead-letter queue. From LevelKeep on it is stored in
// the message, so that a reset does not give other groups the letter beside its original.
type recipient struct {
	group GroupID
	// The other groups with a lower id skip the message. A later group of a work queue gets it, because the original is
	// usually gone; a log still has the original.
	othersBelow GroupID
}

// matchAll lets a group without a filter sift.
var matchAll = FilterClauses{{{Prefixes: []string{""}}}, {{Not: true, Prefixes: []string{""}}}}

// recipientOf returns the recipient of the next message of a publish; zero for all groups.
func (e *enqueuer) recipientOf(p *Publish) recipient {
	m := &e.meta
	if p.Only == "" || m.FormatLevel < LevelKeep {
		return recipient{}
	}
	m.returnedTo = m.Last + 1
	if m.Options.Mode == ModeLog {
		return recipient{e.s.names[p.Only], ^GroupID(0)}
	}
	return recipient{e.s.names[p.Only], m.nextGroup}
}

// matches says whether the group, with one of its filters, wants a message.
func (g *group) matches(filter FilterClauses, c *candidate) bool {
	to := c.head.recipient
	return to.group == g.id || g.id >= to.othersBelow && filter.match(c)
}

// siftReturned makes a group without a filter, which has just begun, sift up to the last returned letter.
func (g *group) siftReturned(to Address) {
	if g.start < to {
		g.selection = selection{sifted: g.start, changedAt: to, former: matchAll.Encode(), before: matchAll}
	}
}

// skipsReturned says whether a group without a filter, which has just begun, may skip stored messages that are meant
// for other groups. If their groups are gone, those messages become unmatched now, and must get their full time.
func (t *tx) skipsReturned(g *group) bool {
	return t.meta.FormatLevel >= LevelEnds && g.present == nil && g.start < t.meta.returnedTo
}
