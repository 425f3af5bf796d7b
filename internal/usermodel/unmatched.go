package usermodel

import (
	"fmt"
	"slices"

	pb "github.com/tierq/tierq/queue/api/tierq/v1"
)

// The rules of docs/use/filters.md#recover-unmatched-messages.

// mayBeUnmatched includes finished messages that a filter has met later. Keeping those loses nothing.
func (m *message) mayBeUnmatched() bool { return !m.unlisted && (m.unmatched != nil || m.refiltered) }

// noteUnmatched follows the filters' judgement of a message that somebody was waiting for.
func (b *books) noteUnmatched(m *message, since span) {
	if b.reclaims() && m.unmatched == nil &&
		!slices.ContainsFunc(b.groups, func(g *group) bool { return g.matched[m] }) {
		m.unmatched = &since
	}
}

// recoverUnmatched corrects a filter for an unmatched message, and recovers the message.
func (s *story) recoverUnmatched() error {
	kept := s.stored(func(m *message) bool { return m.unmatched != nil && m.endedBy == "" })
	if len(kept) == 0 {
		return nil
	}
	m, g := pick(s.random, kept...), s.anyGroup()
	if !g.choice.matches(m) {
		right := slices.DeleteFunc(slices.Clone(choices), func(c choice) bool { return !c.matches(m) })
		if err := s.setFilter(g, pick(s.random, right...)); err != nil {
			return err
		}
	}
	request := &pb.ActOnMessagesRequest{
		Queue: s.queue, Group: g.name, Act: pb.Act_ACT_RECOVER, Addresses: []uint64{m.address}}
	answer, err := change(s, api.ActOnMessages, request)
	for err == nil && answer.Changed == 0 && answer.NextAddress != 0 {
		answer, err = change(s, api.ActOnMessages, request)
	}
	s.note("%q recovers %v: {%v}", g.name, m, answer)
	switch {
	case err != nil || answer.Changed == 0 && m.endedBy != "":
		return err
	case answer.Changed != 1:
		m.lost = true
		return fmt.Errorf("lost: %v is unmatched, and is not recovered", m)
	}
	renewed := s.renew(m, s.last+1, s.during)
	for _, other := range s.groups {
		if other.offer(renewed); other != g && !other.covers[m] {
			delete(other.debts, renewed)
		}
	}
	m.got = true
	m.remove(byRecovery, s.during)
	s.use(recovery)
	return s.audit()
}

// renew enters a message that comes back under a new address, with its fields, its due time and a whole life.
func (b *books) renew(old *message, address uint64, at span) *message {
	m := &message{
		address: address, body: old.body, key: old.key, kind: old.kind, priority: old.priority, life: old.life,
		scheduled: old.scheduled, published: at, due: old.due.orLater(at), delayed: old.delayed && !old.due.before(at),
	}
	b.last, b.messages = address, append(b.messages, m)
	return m
}
