package usermodel

import (
	"errors"
	"fmt"
	"slices"
	"time"

	pb "github.com/tierq/tierq/queue/api/tierq/v1"
)

// page is more than a story publishes, so one call lists everything.
const page = 1000

// audit compares the fleet's lists with the books. The fleet goes on meanwhile, so the order matters: a message that
// has left a list is explained by a list that is read later.
func (s *story) audit() error {
	if s.almanac != nil {
		return s.auditSchedule()
	}
	dead := map[*group][]*message{}
	for _, g := range s.groups {
		var err error
		if dead[g], err = s.readDead(g); err != nil {
			return err
		}
	}
	delayed, err := repeatable(&s.link, api.ListDelayed, &pb.ListDelayedRequest{Queue: s.queue, Limit: page})
	if err != nil {
		return err
	}
	browsed, err := repeatable(&s.link, api.Browse, &pb.BrowseRequest{Queue: s.queue, Limit: page})
	if err != nil {
		return err
	}
	if err := s.readLetters(); err != nil {
		return err
	}
	if err := s.compareStored(browsed.Messages); err != nil {
		return err
	}
	for _, m := range s.stored() {
		same := func(listed *pb.DelayedMessage) bool { return listed.Address == m.address }
		if !m.unlisted && s.now().before(m.due) && !slices.ContainsFunc(delayed.Messages, same) {
			return fmt.Errorf("%v is not due, and not among the delayed messages", m)
		}
		for _, g := range s.groups {
			if d := g.debts[m]; d != nil && d.dead && !slices.Contains(dead[g], m) {
				m.lost = true
				return fmt.Errorf("lost: %v is not among the dead letters of %q", m, g.name)
			}
		}
	}
	return nil
}

// compareStored demands a rule for every message that browse no longer shows.
func (s *story) compareStored(browsed []*pb.BrowsedMessage) error {
	now := s.now()
	s.noteEnds(now)
	shown := map[*message]bool{}
	for _, b := range browsed {
		m, at := s.find(b.Address), time.UnixMilli(int64(b.PublishedUnixMs))
		switch {
		case !m.is(b):
			return fmt.Errorf("browse shows a message that nobody published: %v", b)
		case m.gone:
			return fmt.Errorf("%v was removed and is there", m)
		case !m.hasTimesOf(b):
			return fmt.Errorf("%v has another due time or life than it was given: %v", m, b)
		case at.Before(m.published.from) || at.After(m.published.to):
			return fmt.Errorf("%v is said to be published at %v", m, at.Sub(s.began))
		}
		shown[m], m.unlisted, m.stamp = true, false, b.PublishedUnixMs
		m.seen()
	}
	for _, m := range s.stored(func(m *message) bool { return !shown[m] }) {
		if m.endedBy == "" || s.unsent(m) {
			m.lost = true
			return fmt.Errorf("lost: %v is gone, and no rule ends it", m)
		}
		if !m.unlisted {
			s.note("%v is gone: %s", m, m.endedBy)
		}
		if m.unlisted = true; !s.mayLinger(m, now) {
			m.remove(m.endedBy, now)
		}
	}
	return nil
}

// hasTimesOf says whether a listed message is due and expires when m may.
func (m *message) hasTimesOf(b *pb.BrowsedMessage) bool {
	within := func(unixMs uint64, s span) bool {
		at := time.UnixMilli(int64(unixMs))
		return !at.Before(s.from) && !at.After(s.to)
	}
	return within(max(b.PublishedUnixMs, b.VisibleUnixMs), m.due) &&
		(m.life == 0 && b.ExpiresUnixMs == 0 || within(b.ExpiresUnixMs, m.lifeEnd(nil)))
}

// seen notes that no rule has removed m so far. A message that was once beyond the retained size may go at any time.
func (m *message) seen() {
	if m.endedBy != bySize {
		m.endedBy = ""
	}
}

func (s *story) readDead(g *group) (dead []*message, err error) {
	list, err := repeatable(&s.link, api.ListDeadLetters,
		&pb.ListDeadLettersRequest{Queue: s.queue, Group: g.name, Limit: page})
	if err != nil {
		return nil, err
	}
	if len(g.exporting) > 0 {
		s.noteEnds(s.during)
		g.noteExported(list.DeadLetters)
	}
	for _, letter := range list.DeadLetters {
		m := s.find(letter.Address)
		if m != nil && g.copied[m] {
			continue // the letter leaves the list after its copy is stored
		}
		if err := s.died(g, m, letter.Body); err != nil {
			return nil, err
		}
		dead = append(dead, m)
	}
	return dead, nil
}

// died judges and enters a dead letter that the fleet shows.
func (s *story) died(g *group, m *message, body []byte) error {
	d := g.debts[m]
	if d == nil || m.body != string(body) || !d.dead && (!d.mayBeDead || d.held(s.during)) {
		return fmt.Errorf("%v (%q) is a dead letter of %q without a reason", m, body, g.name)
	}
	if !d.dead {
		s.note("%q has %v as a dead letter", g.name, m)
	}
	d.dead = true
	d.endLease()
	return nil
}

// unlessGone returns the refusal of a call about m, unless a rule has removed m.
func (s *story) unlessGone(m *message, refusal error) error {
	if errors.Is(refusal, errUndecided) {
		return refusal
	}
	if err := s.audit(); err != nil || m.gone || m.unlisted {
		return err
	}
	return refusal
}
