package usermodel

import (
	"fmt"
	"slices"

	pb "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// The rules of docs/use/filters.md#recover-unmatched-messages.

// mayBeUnmatched includes finished messages that a filter has met later. Keeping those loses nothing.
func (m *message) mayBeUnmatched() bool {
	return !m.unlisted && (m.unmatched != nil || m.refiltered || m.givenUp)
}

// noteUnmatched follows the filters' judgement of a message that somebody was waiting for.
func (b *books) noteUnmatched(m *message, since span) {
	if b.reclaims() && m.unmatched == nil &&
		!slices.ContainsFunc(b.groups, func(g *group) bool { return g.matched[m] || g.recovered[m] }) {
		m.unmatched = &since
	}
}

// giveUp follows the deletion or reset of a group that had some debts. A message that the filters of the other groups
// have refused is kept as if the group had never existed.
func (b *books) giveUp(debts map[*message]*debt, now span) {
	for _, m := range b.stored(func(m *message) bool { return debts[m] != nil }) {
		if m.endedBy != "" {
			m.givenUp = true // An expired message takes up room until the queue has noticed its end.
		} else if slices.ContainsFunc(b.groups, func(g *group) bool { return g.covers[m] }) {
			b.noteUnmatched(m, now)
		}
	}
}

// recoverUnmatched corrects a filter for an unmatched message, and recovers the message.
func (s *story) recoverUnmatched() error {
	kept := s.stored(func(m *message) bool { return m.unmatched != nil && m.endedBy == "" })
	if len(kept) == 0 {
		return nil
	}
	m, g := pick(s.random, kept...), s.anyGroup()
	answer, err := s.recoverFor(g, m)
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

// recoverSkipped corrects a filter that has skipped a message which is stored for another group or for replay. The
// group must get one copy, however often it asks.
func (s *story) recoverSkipped() error {
	g := s.anyGroup()
	skipped := s.stored(func(m *message) bool {
		wanted := slices.ContainsFunc(s.groups, func(other *group) bool { return other.awaits(m, s.now()) })
		return g != nil && g.covers[m] && !g.matched[m] && m.only == nil && m.endedBy == "" &&
			(wanted || !s.reclaims()) && s.now().before(m.lifeEnd(nil))
	})
	if len(skipped) == 0 {
		return nil
	}
	m := pick(s.random, skipped...)
	s.overQuota = s.mayBeOverQuota(s.now())
	answer, err := s.recoverFor(g, m)
	switch c := codeOf(err); {
	case c == code.QueueFull && s.overfull(0, 1, s.during), c == code.QuotaExceeded && s.overQuota:
		return nil
	case err != nil, answer.Changed == 0 && (g.recovered[m] || m.endedBy != ""):
		return err
	case g.recovered[m]:
		return fmt.Errorf("%q recovers %v twice", g.name, m)
	case answer.Changed != 1:
		m.lost = true
		return fmt.Errorf("lost: the filter of %q has skipped %v, which is stored and is not recovered", g.name, m)
	}
	copied := s.renew(m, s.last+1, s.during)
	copied.only, copied.isCopy, g.recovered[m] = g, true, true
	s.offerToOne(copied)
	s.use(recovery)
	return s.audit()
}

// offerToOne follows a new message that is meant for one group. The others skip it, as if by their filters.
func (b *books) offerToOne(m *message) {
	for _, g := range b.groups {
		g.covers[m] = true
	}
	m.only.offer(m)
}

// recoverFor gives a group a filter that matches m, and asks for the recovery of m.
func (s *story) recoverFor(g *group, m *message) (*pb.ActOnMessagesResponse, error) {
	if !g.choice.matches(m) {
		right := slices.DeleteFunc(slices.Clone(choices), func(c choice) bool { return !c.matches(m) })
		if err := s.setFilter(g, pick(s.random, right...)); err != nil {
			return nil, err
		}
	}
	request := &pb.ActOnMessagesRequest{
		Queue: s.queue, Group: g.name, Act: pb.Act_ACT_RECOVER, Addresses: []uint64{m.address}}
	answer, err := change(s, api.ActOnMessages, request)
	for err == nil && answer.Changed == 0 && answer.NextAddress != 0 {
		answer, err = change(s, api.ActOnMessages, request)
	}
	s.note("%q recovers %v: {%v} %v", g.name, m, answer, err)
	return answer, err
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
