package usermodel

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"time"

	pb "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// verb is what a consumer does with a message.
type verb string

const (
	ack     verb = "ack"
	nack    verb = "nack"
	reject  verb = "reject"
	release verb = "release"
	putOff  verb = "release with a delay"
	extend  verb = "extend"
	keep    verb = "keep" // nothing
)

const lease = 10 * time.Minute

// suspectLosses is the number of lost leases after which the fleet suspects a message of crashing its workers, and
// delivers it apart (docs/reference/attempts.md#crashes). A story's consumer does not crash, so it keeps no suspect.
const suspectLosses = 2

func (g *group) verbs() []verb {
	verbs := []verb{ack, ack, ack, nack, nack, reject, reject, release, putOff}
	if g.name == defaultGroup {
		return verbs // a lease that runs out would cost the default backoff in real time
	}
	return append(verbs, extend, keep)
}

func (s *story) consumeSome() error {
	g := s.anyGroup()
	if g == nil || s.owed(g, s.now()) == nil {
		return nil
	}
	answer, err := s.receive(g, 1+s.random.Uint32N(3))
	if err != nil {
		return err
	}
	return s.work(g, answer, g.verbs())
}

func (s *story) consumeAll() error {
	if g := s.anyGroup(); g != nil {
		return s.drain(g, g.verbs())
	}
	return nil
}

// drain receives until nothing is owed to the group.
func (s *story) drain(g *group, verbs []verb) error {
	if s.options.Paused || g.config.Paused {
		return nil
	}
	var awaited *message
	var since time.Time
	for {
		asked := s.clock()
		answer, err := s.receive(g, 100)
		if err != nil {
			return err
		}
		if len(answer.Messages) > 0 {
			awaited, err = nil, s.work(g, answer, verbs)
		} else {
			err = s.audit()
		}
		switch m := s.owed(g, s.now()); {
		case err != nil || m == nil:
			return err
		case m != awaited:
			awaited, since = m, s.clock()
		case asked.Sub(since) > patience:
			m.lost = true
			why, _ := repeatable(&s.link, api.ExplainGroup, // only adorns the fault
				&pb.ExplainGroupRequest{Queue: s.queue, Group: g.name, Address: m.address})
			return fmt.Errorf("withheld: %v does not come to %q; the fleet says %q", m, g.name, why.GetText())
		default:
			time.Sleep(pollEvery + asked.Sub(since)/8)
		}
	}
}

func (s *story) receive(g *group, most uint32) (*pb.ReceiveResponse, error) {
	answer, err := change(s, api.Receive, &pb.ReceiveRequest{
		Queue: s.queue, Group: g.name, Consumer: "user",
		MaxMessages: most, WaitMs: new(uint32), LeaseMs: new(ms(lease)),
	})
	if codeOf(err) == code.ConsumerLimit {
		return &pb.ReceiveResponse{}, nil
	}
	return answer, err
}

// epochOf reads the epoch of a receipt (queue/FORMAT.md#receipt); 0 if the receipt is malformed.
func epochOf(receipt string) uint64 {
	const offset = 1 + 3*8
	raw, err := base64.RawURLEncoding.DecodeString(receipt)
	if err != nil || len(raw) < offset+8 {
		return 0
	}
	return binary.BigEndian.Uint64(raw[offset:])
}

// work judges the messages that the last call has brought, and does one of verbs with each.
func (s *story) work(g *group, answer *pb.ReceiveResponse, verbs []verb) error {
	var taken []*message
	for _, got := range answer.Messages {
		s.note("%q receives #%d attempt=%d epoch=%d", g.name, got.Address, got.Attempt, epochOf(got.Receipt))
		m := s.find(got.Address)
		if m == nil || m.body != string(got.Body) || m.key != string(got.Key) || m.priority != got.Priority {
			return fmt.Errorf("%q gets a message that nobody published: %v", g.name, got)
		}
		m.handedOut = true
		if epochOf(got.Receipt) < g.epoch {
			continue // the home has not heard of the reset yet, and the receipt is void
		}
		epoch := epochOf(got.Receipt)
		if why := cmp.Or(s.objection(g, m, s.during), s.throttled(g, m, taken, epoch, s.during)); why != "" {
			return fmt.Errorf("%v comes to %q, though %s", m, g.name, why)
		}
		d := g.debts[m]
		if d.leaseEnd != (span{}) {
			d.losses++
		}
		d.receipt, d.leaseEnd, d.recorded = got.Receipt, s.during.add(lease), false
		d.mayBeDead = got.Attempt >= g.config.MaxAttempts
		g.spend(m, epoch, s.during)
		s.useIf(rateLimits, !g.config.Limits.IsEmpty())
		taken = append(taken, m)
	}
	for _, m := range taken {
		if first := s.outranks(g, m, s.during); first != nil {
			return fmt.Errorf("%v comes to %q before %v, which has a higher priority", m, g.name, first)
		}
	}
	for _, m := range taken {
		if err := s.settle(g, m, pick(s.random, verbs...)); err != nil {
			return err
		}
	}
	return nil
}

// settleHeld comes back to the messages that a group's consumer has kept.
func (s *story) settleHeld() error {
	g := s.anyGroup()
	if g == nil {
		return nil
	}
	for _, m := range s.stored() {
		if err := s.settle(g, m, pick(s.random, g.verbs()...)); err != nil {
			return err
		}
	}
	return nil
}

// settle applies v to m, if the group's consumer has a receipt whose time has not run out.
func (s *story) settle(g *group, m *message, v verb) error {
	d := g.debts[m]
	if d != nil && d.losses >= suspectLosses && (v == keep || v == extend) {
		v = ack
	}
	if v == keep || d == nil || !s.now().add(slack).before(d.leaseEnd) {
		return nil
	}
	var length time.Duration
	var hold string
	switch v {
	case putOff:
		length = pick(s.random, append(minutes(3, 3, 30), time.Millisecond)...)
		hold = pick(s.random, s.holds(g, s.now())...)
	case nack:
		length = pick(s.random, append(minutes(5, 60, 600), time.Millisecond)...)
	case extend:
		length = pick(s.random, minutes(11, 30, 120)...)
	}
	answer, err := s.send(g, v, []string{d.receipt}, length, hold)
	if err != nil {
		return err
	}
	result := answer.Results[0]
	s.note("%q %s %v %v hold=%q: %s already=%v", g.name, v, m, length, hold, result.Name, result.Already)
	c := code.Code(result.Code)
	g.hold(m, hold, s.during.add(length), 0)
	switch {
	case result.Effect == pb.Effect_EFFECT_MAYBE || !s.during.before(d.leaseEnd):
		return fmt.Errorf("%w: %v", errUndecided, result)
	case c == 0 && !result.Already:
		g.hold(m, hold, s.during.add(length), everyHome)
		g.keepSpent(d.receipt)
		s.settled(g, m, v, length)
	case d.recorded && (result.Already || c == code.StaleOwner || !s.passes(c)):
		return s.unlessGone(m, fmt.Errorf("%v has lost its recorded lease in %q: %v", m, g.name, result))
	}
	return nil // a refusal changes nothing: the group still should have the message
}

func (s *story) send(g *group, v verb, receipts []string, length time.Duration, hold string) (
	*pb.SettleResponse, error) {
	q, name := s.queue, g.name
	switch v {
	case ack:
		return change(s, api.Ack, &pb.AckRequest{Queue: q, Group: name, Receipts: receipts})
	case nack:
		return change(s, api.Nack, &pb.NackRequest{Queue: q, Group: name, Receipts: receipts, DelayMs: new(ms(length))})
	case reject:
		return change(s, api.Reject, &pb.RejectRequest{Queue: q, Group: name, Receipts: receipts})
	case release, putOff:
		return change(s, api.Release,
			&pb.ReleaseRequest{Queue: q, Group: name, Receipts: receipts, DelayMs: ms(length), Hold: hold})
	}
	return change(s, api.Extend,
		&pb.ExtendRequest{Queue: q, Group: name, Receipts: receipts, LeaseMs: ms(length), EndNow: length == 0})
}

// settled enters a settle that the fleet has confirmed.
func (s *story) settled(g *group, m *message, v verb, length time.Duration) {
	d := g.debts[m]
	d.endLease()
	m.got = m.got || v != release && m.endedBy == ""
	switch v {
	case ack:
		// The ack of a message that has ended otherwise succeeds too, and changes no count.
		g.end(m, asAcked.onlyIf(!m.gone)|g.termsOf(m, s.during)&(asExpired|asDropped|asRemoved))
	case nack:
		d.retry, d.dead = s.during.add(length), d.mayBeDead && s.during.before(m.lifeEnd(d))
	case reject:
		d.dead = true
	case release:
		d.mayBeDead = false
	case putOff:
		d.retry, d.mayBeDead = s.during.add(length), false
	case extend:
		d.leaseEnd, d.recorded = s.during.add(length), true
	}
}
