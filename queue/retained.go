package queue

// A message of SQS lives at least for the queue's present time to live, from its publish on. So a longer
// MessageRetentionPeriod saves a backlog without a write for each message. Readers go by this rule at every level, and
// apply from LevelCollect on: below that level, apply expires only what a housekeeper lists.

// SQSHeader marks a message of SQS, if it is the message's first header. Part of the format.
const SQSHeader = "sqs:message"

// lapseMargin is how long before its end a longer time to live comes too late for a message. A home may pass the
// message over before the home has applied the change.
const lapseMargin Stamp = 2000

// marksSQS reports whether the stored headers that r stands before begin with SQSHeader.
func marksSQS(r valueReader) bool { return r.uint() > 0 && string(r.bytes()) == SQSHeader }

// retain lengthens the stored life of a message of SQS.
func (m *Meta) retain(l life, published Stamp) life {
	if l.least = Stamp(m.Options.TTLMs); l.least == 0 {
		l.least = endless
	}
	if l.end != 0 && published > m.LapsedTo {
		l.end = later(l.end, l.leastEnd(published))
	}
	return l
}

// lifeOf is the first life of a message.
func (m *Meta) lifeOf(h *messageHead) life {
	if !h.ofSQS {
		return h.life()
	}
	return m.retain(h.life(), h.stamp)
}

// appliedLife is lifeOf as far as all versions that apply the shard's level agree.
func (t *tx) appliedLife(h *messageHead) life {
	if t.meta.FormatLevel < LevelCollect {
		return h.life()
	}
	return t.meta.lifeOf(h)
}

func (m *StoredMessage) ofSQS() bool { return len(m.Headers) > 0 && m.Headers[0].Name == SQSHeader }

// lengthen gives a message that was read the life that holds now.
func (m *Meta) lengthen(s *StoredMessage) {
	if s.ofSQS() {
		l := m.retain(lifeOf(s.Stamp, s.VisibleAt, s.ExpiresAt), s.Stamp)
		s.ExpiresAt, s.leastLife = l.end, l.least
	}
}

// lengthen is Meta.lengthen, and takes no lock for other messages.
func (s *QueueStateMachine) lengthen(m *StoredMessage) {
	if m.ofSQS() {
		meta := s.Meta()
		meta.lengthen(m)
	}
}

// changeRetention follows a change of the time to live. A longer one must not bring an expired message back, because
// later messages of its key may have been delivered. After a shorter one, the index of expiry may be due too late.
func (t *tx) changeRetention(wasMs uint64) {
	m, was, now := &t.meta, Stamp(wasMs), Stamp(t.meta.Options.TTLMs)
	switch {
	case was == now:
	case later(was, now) == was:
		t.lives.reread = true
	case m.FormatLevel >= LevelCollect && m.Clock+lapseMargin > was:
		m.LapsedTo = max(m.LapsedTo, m.Clock+lapseMargin-was)
	}
}
