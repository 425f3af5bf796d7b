package usermodel

import (
	"fmt"

	pb "github.com/tierq/tierq/queue/api/tierq/v1"
)

// The rules of docs/reference/search.md#bulk-actions.

// act finds a message that a group certainly awaits, and retries, removes or buries it.
func (s *story) act() error {
	g := s.anyGroup()
	if g == nil {
		return nil
	}
	awaited := s.stored(func(m *message) bool { return g.awaits(m, s.now().add(slack)) && !g.debts[m].mayBeDead })
	if len(awaited) == 0 {
		return nil
	}
	m := pick(s.random, awaited...)
	if err := s.findAgain(g, m); err != nil || m.gone || m.unlisted {
		return err
	}
	d, request := g.debts[m], &pb.ActOnMessagesRequest{
		Queue: s.queue, Group: g.name, Addresses: []uint64{m.address}, TakeHeld: s.oneIn(2), DryRun: s.oneIn(6),
		Act: pick(s.random, pb.Act_ACT_RETRY, pb.Act_ACT_RETRY, pb.Act_ACT_REMOVE, pb.Act_ACT_BURY),
	}
	answer, err := change(s, api.ActOnMessages, request)
	s.note("%q act {%v}: {%v}", g.name, request, answer)
	if err != nil {
		return err
	}
	spared, due := !request.TakeHeld, request.Act == pb.Act_ACT_RETRY && !s.during.before(d.retry)
	switch {
	case !g.awaits(m, s.during) && answer.Changed == 0:
		return nil
	case answer.Matched != 1:
		return s.unlessGone(m, fmt.Errorf("an act does not find %v in %q", m, g.name))
	case answer.Held > 0 && (!spared || !d.mayBeHeld(s.during) && d.receipt == ""):
		return fmt.Errorf("%v is said to be held in %q", m, g.name)
	case answer.Changed > 0 && spared && d.held(s.during):
		return fmt.Errorf("an act takes %v from its consumer in %q", m, g.name)
	case answer.Changed+answer.Held == 0 && !due:
		return s.unlessGone(m, fmt.Errorf("an act leaves %v as it is in %q", m, g.name))
	case answer.Changed > 0 && !request.DryRun:
		s.acted(g, m, request.Act)
	}
	return nil
}

// acted enters an act that the fleet has confirmed.
func (s *story) acted(g *group, m *message, act pb.Act) {
	d := g.debts[m]
	d.endLease()
	s.acts++
	s.use(acts)
	switch act {
	case pb.Act_ACT_RETRY:
		d.retry = span{}
	case pb.Act_ACT_REMOVE:
		g.end(m, asRemoved)
	case pb.Act_ACT_BURY:
		d.dead, m.buried = true, true
	}
}

// findAgain searches for a message by its body, and judges the state that the group shows.
func (s *story) findAgain(g *group, m *message) error {
	query := &pb.MessageQuery{Text: m.body[:min(len(m.body), 100)], Key: []byte(m.key)}
	answer, err := repeatable(&s.link, api.FindMessages,
		&pb.FindMessagesRequest{Queue: s.queue, Group: g.adminName(), Query: query, Limit: page})
	if err != nil || !g.awaits(m, s.during) {
		return err
	}
	for _, found := range answer.Messages {
		if found.Message.Address == m.address {
			return s.judgeState(g, m, found.State)
		}
	}
	if answer.NextAddress != 0 {
		return nil
	}
	return s.unlessGone(m, fmt.Errorf("a search does not find %v", m))
}

func (s *story) judgeState(g *group, m *message, state pb.MessageState) error {
	d, now := g.debts[m], s.during
	var right bool
	switch state {
	case pb.MessageState_MESSAGE_STATE_IN_FLIGHT:
		right = d.receipt != ""
	case pb.MessageState_MESSAGE_STATE_DELAYED:
		right = m.delayed && !m.due.before(now)
	case pb.MessageState_MESSAGE_STATE_RETRYING:
		right = d.receipt != "" && !d.held(now)
	case pb.MessageState_MESSAGE_STATE_READY, pb.MessageState_MESSAGE_STATE_BLOCKED:
		right = !d.held(now) && !now.before(m.due) && !now.before(d.retry)
	}
	if !right {
		return s.unlessGone(m, fmt.Errorf("%v is said to be %s in %q", m, state.Word(), g.name))
	}
	return nil
}
