package usermodel

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"

	pb "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

func (s *story) randomDelay() time.Duration {
	return pick(s.random, append(minutes(4, 4, 20, 20, 70, 3000), 50*time.Millisecond)...)
}

func (s *story) randomMessage() *pb.OutMessage {
	s.serial++
	out := &pb.OutMessage{Body: fmt.Append(nil, "body ", s.serial), Key: []byte(pick(s.random, "", "a", "a", "b", "c"))}
	if out.Headers = s.randomHeaders(); s.quota > 0 { // Bodies decide, and not the records around them.
		out.Body = append(out.Body, bytes.Repeat([]byte{'.'}, quotaBytes/8)...)
	}
	if s.oneIn(3) {
		out.DelayMs = ms(s.randomDelay())
	}
	if s.oneIn(3) {
		out.TtlMs = ms(pick(s.random, minutes(3, 12, 90)...))
	}
	if s.options.Ordering == pb.Ordering_ORDERING_NONE {
		out.Priority = pick[uint32](s.random, 0, 0, 0, 1, 9)
	}
	return out
}

// publish publishes a batch, or one message with a dedup id.
func (s *story) publish() error {
	batch := []*pb.OutMessage{s.randomMessage()}
	if s.oneIn(3) {
		batch[0].DedupId = []byte(pick(s.random, "x", "y", "z"))
	} else {
		for range s.random.IntN(3) {
			batch = append(batch, s.randomMessage())
		}
	}
	return s.publishBatch(batch...)
}

func (s *story) publishBatch(batch ...*pb.OutMessage) error {
	s.overQuota = s.mayBeOverQuota(s.now())
	answer, err := change(s, api.Publish, &pb.PublishRequest{Queue: s.queue, Messages: batch})
	if err != nil {
		if s.mayRefuse(codeOf(err), batch...) {
			return nil
		}
		return err
	}
	if len(answer.Results) != len(batch) {
		return fmt.Errorf("a publish of %d messages has %d results", len(batch), len(answer.Results))
	}
	for i, result := range answer.Results {
		if err := s.published(batch[i], result); err != nil {
			return err
		}
	}
	s.noteEnds(s.during)
	return nil
}

func (s *story) mayRefuse(c code.Code, batch ...*pb.OutMessage) bool {
	if c == code.QueueFull {
		return s.options.Overflow == pb.Overflow_OVERFLOW_REJECT && s.overfull(0, len(batch), s.during)
	}
	if c == code.QuotaExceeded {
		return s.overQuota
	}
	return c == code.DelayTooLong && slices.ContainsFunc(batch, func(out *pb.OutMessage) bool {
		return s.mayBeTooLate(s.during, s.during.add(duration(out.DelayMs)))
	})
}

// published judges the result of one message and enters it.
func (s *story) published(out *pb.OutMessage, result *pb.PublishResult) error {
	id := string(out.DedupId)
	s.note("publish key=%s type=%s delay=%v ttl=%v id=%s: #%d %s duplicate=%v",
		out.Key, headerOf(out.Headers, typeHeader),
		duration(out.DelayMs), duration(out.TtlMs), id, result.Address, result.Name, result.Duplicate)
	first := s.dedupIDs[id]
	known, free := s.dedup(first, s.during)
	m := &message{
		address: result.Address, body: string(out.Body), key: string(out.Key), priority: out.Priority,
		published: s.during, due: s.during.add(duration(out.DelayMs)), delayed: out.DelayMs > 0,
		life: duration(cmp.Or(out.TtlMs, s.options.TtlMs)), kind: headerOf(out.Headers, typeHeader),
	}
	switch {
	case code.Code(result.Code) == code.QueueFull && s.reclaims() &&
		!slices.ContainsFunc(s.groups, func(g *group) bool { return g.takes(m) }):
		return fmt.Errorf("a message that no group matches needs room: %v", result)
	case result.Code != 0 && s.mayRefuse(code.Code(result.Code), out):
		return nil
	case result.Code != 0:
		return fmt.Errorf("a publish is refused without a reason: %v", result)
	case result.Duplicate && (free || result.Address != first.address):
		m.lost, s.messages = true, append(s.messages, m)
		return fmt.Errorf("lost: a publish is taken for a duplicate of %v, which does not have the id %q now", m, id)
	case result.Duplicate:
		return nil
	case known:
		return fmt.Errorf("%v is stored again, as %v, while its dedup id is known", first, m)
	case m.address <= s.last:
		return fmt.Errorf("the address of %v was given before", m)
	}
	if s.enter(m); id != "" {
		s.dedupIDs[id] = m
		s.use(dedupIDs)
	}
	return nil
}

// enter takes a new message of a producer or a schedule into the books.
func (s *story) enter(m *message) {
	s.last, s.messages = m.address, append(s.messages, m)
	for _, g := range s.groups {
		g.offer(m)
	}
	if s.noteUnmatched(m, m.published); m.unmatched == nil {
		s.noteDrops(m.published)
	}
	s.useFor(m)
}

// skipAddresses uses up n addresses of a new queue.
func (s *story) skipAddresses(n int) error {
	filler := slices.Repeat([]*pb.OutMessage{{Body: []byte("-")}}, n)
	if _, err := change(s, api.Publish, &pb.PublishRequest{Queue: s.queue, Messages: filler}); err != nil {
		return err
	}
	s.last = uint64(n)
	return s.purgeTo(s.last)
}

// pending returns a delayed message that is certainly not due, or nil.
func (s *story) pending() *message {
	all := s.stored(func(m *message) bool { return s.now().before(m.due) })
	if len(all) == 0 {
		return nil
	}
	return pick(s.random, all...)
}

func (s *story) cancel() error {
	m := s.pending()
	if m == nil {
		return nil
	}
	_, err := change(s, api.CancelDelayed, &pb.CancelDelayedRequest{Queue: s.queue, Address: m.address})
	s.note("cancel %v: %v", m, err)
	switch {
	case !s.during.before(m.due):
		return errUndecided
	case err != nil:
		return s.unlessGone(m, err)
	}
	m.remove(byCancel, s.during)
	return nil
}

func (s *story) reschedule() error {
	m, delay := s.pending(), s.randomDelay()
	// A copy in the dead-letter queue keeps the due time that it died with, and nothing tells when the copy was made.
	copied := func(g *group) bool {
		return g.config.DeadLetterQueue != "" && (g.copied[m] || g.debts[m] != nil && g.debts[m].dead)
	}
	if m == nil || slices.ContainsFunc(s.groups, copied) {
		return nil
	}
	_, err := change(s, api.RescheduleDelayed,
		&pb.RescheduleDelayedRequest{Queue: s.queue, Address: m.address, DelayMs: ms(delay)})
	s.note("reschedule %v delay=%v: %v", m, delay, err)
	switch {
	case !s.during.before(m.due):
		return errUndecided
	case codeOf(err) == code.DelayTooLong && s.mayBeTooLate(m.published, s.during.add(delay)):
		return nil
	case err != nil:
		return s.unlessGone(m, err)
	}
	m.due = s.during.add(delay)
	return nil
}
