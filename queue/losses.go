package queue

// From LevelEnds on, a shard remembers when messages last ended without being processed, and counts those that no
// group could count. Findings and alerts are made from these figures.

// loseFor counts unfinished messages of a group that have expired, or were dropped.
func (t *tx) loseFor(g *group, n uint64, dropped bool) {
	if g.c.Expired += n; n == 0 || t.meta.FormatLevel < LevelEnds {
		return
	}
	if g.lostAt = t.now(); dropped {
		g.c.Dropped += n
	}
}

// lose counts messages that a work queue has expired or dropped while they waited for a group: for its first one, or
// as unmatched messages.
func (t *tx) lose(all, unmatched uint64) {
	switch m := &t.meta; {
	case m.FormatLevel < LevelEnds || m.Options.Mode != ModeWork || all == 0:
	case len(t.liveGroups()) == 0:
		m.LostWithoutGroup, m.LostWithoutGroupAt = m.LostWithoutGroup+all, t.now()
	case unmatched > 0:
		t.giveUpUnmatched(unmatched)
	}
}

// giveUpUnmatched counts unmatched messages that have left the index without a group.
func (t *tx) giveUpUnmatched(n uint64) {
	t.meta.Unmatched, t.meta.UnmatchedAt = t.meta.Unmatched+n, t.now()
}

// siftUpTo takes a step of the sift before the messages up to an address end. A group would otherwise count those that
// its filter refuses as dropped or removed.
func (t *tx) siftUpTo(a Address) {
	if t.meta.FormatLevel < LevelEnds {
		return
	}
	if sifted, _, _ := siftSpan(t.allGroups(), t.meta.Last); sifted < a {
		t.sift()
	}
}

// passedOver counts the unfinished messages and dead letters that a reset to a start would end for a group.
func (t *tx) passedOver(g *group, start Address) uint64 {
	if t.meta.FormatLevel < LevelEnds || start <= g.start {
		return 0
	}
	return t.unfinishedUpTo(g, start)
}
