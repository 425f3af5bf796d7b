package usermodel

import (
	"slices"
	"time"

	pb "github.com/tierq/tierq/queue/api/tierq/v1"
)

// The charges of docs/operate/quotas.md, and the share of its quota down to which a tenant may stay refused.
const (
	messageCharge = 48
	recordCharge  = 64
	opensPercent  = 95
)

// setUpTime is how long a work queue keeps the messages that its first group skips.
const setUpTime = 5 * time.Minute

// keepSkipped notes the messages that a queue's first group, created at a time, does not get. A filter has all
// messages kept.
func (b *books) keepSkipped(first *group, at span) {
	filtered := first.choice.takes != nil
	if filtered {
		b.filteredSince = at
	}
	for _, m := range b.stored(func(m *message) bool { return filtered || first.debts[m] == nil }) {
		m.keptUntil, m.owned = at.add(setUpTime), false
	}
}

// kept says whether m certainly waits for a group that starts earlier.
func (m *message) kept(now span) bool { return !m.owned && now.before(m.keptUntil) }

// mayCount is false for a message that every group of a work queue has certainly finished. A message that no filter
// matches needs room while it is published.
func (b *books) mayCount(m *message, now span) bool {
	if b.options.Mode != pb.QueueMode_QUEUE_MODE_WORK || len(b.groups) == 0 || !m.keptUntil.before(now) ||
		!m.published.before(now) {
		return true
	}
	return slices.ContainsFunc(b.groups, func(g *group) bool { return g.debts[m] != nil || g.copied[m] })
}

// overfull says whether the messages from an address on, and more new ones, may exceed the queue's limit.
func (b *books) overfull(from uint64, more int, now span) bool {
	counted := b.stored(func(m *message) bool { return m.address >= from && b.mayCount(m, now) })
	return b.options.MaxMessages > 0 && uint64(len(counted)+more) > b.options.MaxMessages
}

// mayBeOverQuota says whether the queue, which is its tenant's only one, may be charged enough for a refusal.
func (b *books) mayBeOverQuota(dedupIDs int, now span) bool {
	charge := dedupIDs * recordCharge
	for _, m := range b.stored(func(m *message) bool { return b.mayCount(m, now) }) {
		// A delay, and in each group a retry state and a lease.
		charge += m.size() + messageCharge + (1+2*len(b.groups))*recordCharge
	}
	return b.quota > 0 && charge*100 >= b.quota*opensPercent
}
