package queue

// life is the time in which a message may be handed out. docs/reference/message-life.md has the rules.
type life struct {
	begin Stamp // when the message is due
	end   Stamp // 0: the message does not expire
	least Stamp // the least length of a life that a redrive begins (retained.go); may be endless
}

// endless is the length of a life without an end.
const endless = MaxStamp

// later returns the later of two ends, of which 0 is never.
func later(a, b Stamp) Stamp {
	if a == 0 || b == 0 {
		return 0
	}
	return max(a, b)
}

// leastEnd is the end of a life of the least length.
func (l life) leastEnd(begin Stamp) Stamp {
	if l.least == endless {
		return 0
	}
	return begin + l.least
}

// lifeOf finds the life of a message from its stored times. Below LevelLife apply counts the queue's time to live from
// the publish, so a stored life may end before the message is due. Such a life keeps its length and begins when due.
func lifeOf(published, visibleAt, expiresAt Stamp) life {
	l := life{begin: max(published, visibleAt), end: expiresAt}
	if published < expiresAt && expiresAt <= visibleAt {
		l.end = visibleAt + (expiresAt - published)
	}
	return l
}

// life is the stored life; Meta.lifeOf has the life that holds.
func (h *messageHead) life() life { return lifeOf(h.stamp, h.visibleAt, h.expiresAt) }

// from returns a life of the same length that begins at another time.
func (l life) from(begin Stamp) life {
	if l.end == 0 {
		return life{begin: begin}
	}
	return life{begin: begin, end: later(begin+max(l.end, l.begin+1)-l.begin, l.leastEnd(begin))}
}

// in returns the life in a group with that retry state. A redrive below LevelLife stores no time, so the life that
// such a redrive begins has no end.
func (l life) in(r *RetryState) life {
	switch {
	case r.Round == 0:
		return l
	case r.RedrivenAt == 0:
		return life{begin: l.begin}
	}
	return l.from(max(l.begin, r.RedrivenAt))
}

func (l life) over(now Stamp) bool { return l.end != 0 && l.end <= now }

// LifeEnd returns when the message expires for a group with that retry state, or 0 if the message never does.
func (m *StoredMessage) LifeEnd(r RetryState) Stamp {
	l := lifeOf(m.Stamp, m.VisibleAt, m.ExpiresAt)
	l.least = m.leastLife
	return l.in(&r).end
}

// now is the time that a command gives to the records that it writes. The shard's clock follows by at most
// maxClockStep a command, so after an idle day a record with the clock's time would be a day old at once.
func (t *tx) now() Stamp {
	if t.meta.FormatLevel < LevelLife {
		return t.meta.Clock
	}
	return max(t.meta.Clock, t.stamp)
}

// expired says whether the first life of a message is over. A clamped command deletes nothing by age.
func (t *tx) expired(h *messageHead) bool {
	l := t.appliedLife(h)
	if t.meta.FormatLevel < LevelLife {
		l.end = h.expiresAt
	}
	return !t.clamped && l.over(t.meta.Clock)
}

// livesOn says whether an expired message has a life in a group that a redrive began.
func (t *tx) livesOn(g *group, a Address, h *messageHead) bool {
	if t.meta.FormatLevel < LevelLife || g.c.Retrying == 0 {
		return false
	}
	var v retryValue
	_, err := t.r.View(appendGroupAddressKey(t.key[:0], kindRetry, g.id, a), v.decode)
	check(err)
	return !t.appliedLife(h).in(&v.RetryState).over(t.meta.Clock)
}
