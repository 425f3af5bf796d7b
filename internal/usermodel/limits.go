package usermodel

import (
	"slices"
	"time"
)

// The charges of docs/reference/resources.md, and the share of its quota down to which a tenant may stay refused.
const (
	messageCharge = 48
	recordCharge  = 64
	letterCharge  = 640 // with the headers of a copy, and its outbox
	opensPercent  = 95
)

// setUpTime is how long a work queue keeps the messages that its first group skips.
const setUpTime = 5 * time.Minute

// keepSkipped notes the messages that the start of a queue's first group, created at a time, leaves out.
func (b *books) keepSkipped(first *group, at span) {
	for _, m := range b.stored(func(m *message) bool { return !first.covers[m] }) {
		m.keptUntil, m.owned = at.add(setUpTime), false
	}
}

// kept says whether m certainly waits for a group that starts earlier.
func (m *message) kept(now span) bool { return !m.owned && now.before(m.keptUntil) }

// mayCount is false for a message that every group of a work queue has certainly finished or refused. A former dead
// letter counts even if it is unmatched.
func (b *books) mayCount(m *message, now span) bool {
	switch {
	case !b.reclaims():
		return true
	case m.unlisted:
		return false
	case !m.keptUntil.before(now), m.refiltered && (m.handedOut || m.buried):
		return true
	}
	return slices.ContainsFunc(b.groups, func(g *group) bool { return g.debts[m] != nil || g.copied[m] })
}

// overfull says whether the messages from an address on, and more new ones, may exceed the queue's limit.
func (b *books) overfull(from uint64, more int, now span) bool {
	counted := b.stored(func(m *message) bool { return m.address >= from && b.mayCount(m, now) })
	return b.options.MaxMessages > 0 && uint64(len(counted)+more) > b.options.MaxMessages
}

// mayBeOverQuota says whether the story's queues, which are all of their tenant's, may be charged enough for a refusal.
func (b *books) mayBeOverQuota(now span) bool {
	return b.quota > 0 && b.charge(now, false)*100 >= b.quota*opensPercent
}

// charge is the most that the quota may count.
func (b *books) charge(now span, withUnmatched bool) int {
	charge := (len(b.dedupIDs) + b.returns) * recordCharge
	counts := func(m *message) bool { return b.mayCount(m, now) || withUnmatched && m.mayBeUnmatched() }
	for _, m := range b.stored(counts) {
		// A delay, and in each group a retry state and a lease.
		charge += m.size() + messageCharge + (1+2*len(b.groups))*recordCharge
		for _, g := range b.groups {
			if d := g.debts[m]; d != nil && g.config.DeadLetterQueue != "" && (d.dead || d.mayBeDead) {
				charge += m.size() + letterCharge
			}
		}
	}
	for l := range b.letters {
		charge += l.size() + letterCharge
	}
	return charge
}
