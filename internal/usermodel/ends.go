package usermodel

import (
	"cmp"
	"slices"
	"time"

	pb "github.com/tierq/tierq/queue/api/tierq/v1"
)

// rule is a reason that a user accepts for the end of a message. No filter, redrive, backup or apply is one, whatever
// the docs say.
type rule string

// Acks, and removals that name the message.
const (
	// byFinish: each group that got the message has acked it, passed it to a dead-letter queue, or was told to leave it
	// by a removal, a start or its own deletion. The last two end no message that the other groups' filters refuse.
	byFinish rule = "finished"
	byCancel rule = "cancel"
	byPurge  rule = "purge"
	// byRecovery: the message goes on under another address.
	byRecovery rule = "recovered"
)

// Limits and times of the user that the message itself has passed.
const (
	byLife          rule = "ttl"
	byAge           rule = "retain-age"
	bySize          rule = "retain-size"
	byOverflow      rule = "drop-oldest"
	byUnmatchedAge  rule = "unmatched-age"
	byUnmatchedRoom rule = "unmatched-room"
)

// drops says whether a group counts an end by the rule as dropped.
func (r rule) drops() bool { return r == byAge || r == bySize || r == byOverflow }

// noteEnds notes for each message whether a rule allows its removal by now.
func (b *books) noteEnds(now span) {
	if b.quota > 0 && b.charge(now, true) >= b.quota {
		b.quotaFull = now
	}
	for _, m := range b.stored() {
		switch {
		case m.endedBy == bySize || b.beyondSize(m):
			m.endedBy = bySize
		case b.beyondAge(m, now):
			m.endedBy = byAge
		case m.endedBy == "":
			m.endedBy = b.unwanted(m, now)
		}
	}
}

// noteDrops follows a producer's publish of a message that needs room. Nothing else may drop a message.
func (b *books) noteDrops(now span) {
	for _, m := range b.stored() {
		if b.options.Overflow == pb.Overflow_OVERFLOW_DROP_OLDEST && b.overfull(m.address, 0, now) {
			m.endedBy = byOverflow
		}
	}
}

// unwanted returns the rule that may remove m because no group wants it, or "".
func (b *books) unwanted(m *message, now span) rule {
	wanted := slices.ContainsFunc(b.groups, func(g *group) bool {
		if g.config.DeadLetterQueue != "" { // a dead letter may have been copied; unsent checks that later
			return g.awaits(m, now)
		}
		return g.wants(m, now)
	})
	switch {
	case wanted:
	case !now.before(m.lifeEnd(nil)):
		return byLife
	case !b.reclaims():
	case m.unmatched == nil && !m.kept(now):
		return byFinish
	case m.unmatched == nil:
	case !now.before(b.unmatchedEnd(m)):
		return byUnmatchedAge
	case m.crowded || b.crowds(m, now):
		m.crowded = true // The eviction may come a moment later.
		return byUnmatchedRoom
	}
	return ""
}

func (b *books) reclaims() bool {
	return b.options.Mode == pb.QueueMode_QUEUE_MODE_WORK && len(b.groups) > 0
}

func (b *books) unmatchedEnd(m *message) span {
	return m.unmatched.orLater(m.due).add(cmp.Or(duration(b.options.KeepUnmatchedMs), 24*time.Hour))
}

// crowds says whether an unmatched message may not fit beside the wanted messages and the later unmatched ones.
func (b *books) crowds(m *message, now span) bool {
	beside := b.stored(func(other *message) bool {
		return b.mayCount(other, now) || other.address >= m.address && other.mayBeUnmatched()
	})
	return !b.quotaFull.before(now) || b.options.MaxMessages > 0 && uint64(len(beside)) > b.options.MaxMessages
}
