package queue

// A dedup id is free again if its message ended before anybody got it. A purge walks no messages, so the purge cannot
// free their ids. Instead, from LevelLife on, a message with a dedup id has an unseen key until the first Ack or Expire
// entry about the message, or until the id is forgotten. An unseen key without a living message marks a free id.

func (t *tx) unseenKey(a Address) []byte { return appendKey1(t.key[:0], kindUnseen, uint64(a)) }

// markUnseen notes a new message that has a dedup id.
func (t *tx) markUnseen(a Address) {
	if t.meta.FormatLevel >= LevelLife {
		t.b.Set(t.unseenKey(a), nil)
		t.meta.unseenTo = a
	}
}

// dropUnseen removes the unseen key of a message, if there is one.
func (t *tx) dropUnseen(a Address) {
	if a <= t.meta.unseenTo {
		t.b.Delete(t.unseenKey(a))
	}
}

// seen notes that a consumer got a message.
func (f *finisher) seen(a Address) {
	if a <= f.t.meta.unseenTo && f.unseen.has(a) {
		f.t.dropUnseen(a)
	}
}

// endedUnseen says whether a message expired or was removed before anybody got it.
func (t *tx) endedUnseen(a Address) bool {
	if a > t.meta.unseenTo || !t.has(t.unseenKey(a)) {
		return false
	}
	value, _, ok := t.stored(a)
	if !ok {
		return true
	}
	h, err := readHead(value)
	check(err)
	return t.appliedLife(&h).over(t.now()) || t.meta.FormatLevel >= LevelEnds && t.givenUp(a, value)
}

// givenUp says whether a message that nobody got is only stored until the next collection, or for a replay. No group
// wants it then. A message that the filters have refused is not given up while the queue keeps it.
func (t *tx) givenUp(a Address, value []byte) bool {
	var message candidate
	message.read(value)
	removed, histories := false, filterHistories{r: t.r}
	for _, g := range t.allGroups() {
		switch {
		case a <= g.start:
		case t.isFinished(g, a):
			removed = removed || !histories.of(g.id).refused(g, a, &message)
		case g.matches(g.filterAt(a), &message):
			return false
		}
	}
	return removed || t.meta.reclaims(len(t.liveGroups())) && a > t.kept() && !t.isUnmatched(a) && t.finishedByAll(a)
}
