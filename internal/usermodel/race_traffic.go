package usermodel

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"connectrpc.com/connect"

	pb "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// The producers and consumers of a race.

// newEntry enters a message before its publish, because a consumer may get it before the producer has the answer.
func (a *actor) newEntry() *entry {
	e := &entry{received: map[*team][]interval{}, acked: map[*team]interval{}}
	e.key, e.kind = pick(a.random, callerKeys...), pick(a.random, "refund", "order.new", "order.paid")
	a.r.locked(func() {
		a.r.serial++
		e.body, a.r.entries = fmt.Sprint("job-", a.r.serial), append(a.r.entries, e)
	})
	return e
}

func (e *entry) out() *pb.OutMessage {
	out := &pb.OutMessage{Body: []byte(e.body), Key: []byte(e.key), DedupId: []byte(e.dedupID),
		Headers: []*pb.Header{{Name: typeHeader, Value: []byte(e.kind)}}}
	if !e.dueAt.IsZero() {
		out.DueUnixMs = uint64(e.dueAt.UnixMilli())
	}
	return out
}

// publish publishes to a partition, or lets the host choose if that is nil. It forgets a duplicate.
func (a *actor) publish(partition *uint32, entries ...*entry) (duplicate bool, err error) {
	request := &pb.PublishRequest{Queue: a.r.queue, Partition: partition}
	for _, e := range entries {
		request.Messages = append(request.Messages, e.out())
	}
	answer, at, err := timed(a, api.Publish, request)
	var again []*entry
	for i, result := range answer.GetResults() {
		e := entries[i]
		switch {
		case result.Code == 0:
		case result.Effect == pb.Effect_EFFECT_MAYBE:
			return false, fmt.Errorf("%w: %v", errUndecided, result)
		case !a.passes(code.Code(result.Code)):
			return false, fmt.Errorf("a publish is refused without a reason: %v", result)
		default: // One partition of a batch has no leader.
			again = append(again, e)
			continue
		}
		a.r.locked(func() {
			if e.partition, e.address, e.stored = result.Partition, result.Address, at; result.Duplicate {
				a.r.entries = slices.DeleteFunc(a.r.entries, func(other *entry) bool { return other == e })
				duplicate = true
			}
		})
	}
	for _, e := range again { // Alone, a message's refusal is that of the call, which is repeated within bounds.
		if len(entries) == 1 {
			return false, fmt.Errorf("%w: %v", errUndecided, answer)
		}
		if _, err = a.publish(partition, e); err != nil {
			break
		}
	}
	return duplicate, err
}

func (a *actor) publishBacklog() error {
	backlog := make([]*entry, 8)
	for i := range backlog {
		backlog[i] = a.newEntry()
	}
	_, err := a.publish(nil, backlog...)
	return err
}

func (a *actor) produce() (err error) {
	for end := a.clock().Add(raceTime); err == nil && a.clock().Before(end); a.sleepUpTo(raceTime / 3) {
		_, err = a.publish(nil, a.newEntry(), a.newEntry())
	}
	return err
}

// probe follows a command at once. It receives for each group, publishes to each partition, and receives again.
func (a *actor) probe() error {
	receive := func() error {
		for _, t := range a.r.teams {
			if err := a.consume(t, 2, 0); err != nil {
				return err
			}
		}
		return nil
	}
	if err := receive(); err != nil {
		return err
	}
	partitions, err := a.openPartitions()
	for p := uint32(0); p < partitions && err == nil; p++ {
		if a.r.options.Ordering == pb.Ordering_ORDERING_KEY {
			_, err = a.publish(nil, a.newEntry())
		} else {
			_, err = a.publish(&p, a.newEntry())
		}
	}
	if err != nil {
		return err
	}
	return receive()
}

// consume makes one attempt to receive, because a later attempt would have a later number. It acks what it gets.
func (a *actor) consume(t *team, most uint32, wait time.Duration) error {
	r := a.r
	a.turn++
	at := interval{began: r.ticks.Add(1)}
	answer, err := a.hosts[a.turn%len(a.hosts)].Receive(a.ctx, connect.NewRequest(&pb.ReceiveRequest{
		Queue: r.queue, Group: t.name, Forward: true, MaxMessages: most, WaitMs: new(uint32(ms(wait)))}))
	at.ended = r.ticks.Add(1)
	switch {
	case err == nil:
	case pb.DetailOf(err).GetEffect() != pb.Effect_EFFECT_NONE:
		return fmt.Errorf("%w: receive: %v", errUndecided, err)
	case a.passes(codeOf(err)):
		return nil
	default:
		return fmt.Errorf("receive: %w", err)
	}
	for _, m := range answer.Msg.Messages {
		r.log(at, "%q receives %s (%d/#%d) epoch=%d", t.name, m.Body, m.Partition, m.Address, epochOf(m.Receipt))
		e := r.entryOf(m.Body)
		if e == nil {
			return fmt.Errorf("%s comes to %q, though it has ended earlier, or is a duplicate", m.Body, t.name)
		}
		r.locked(func() { e.received[t] = append(e.received[t], at) })
		if err := a.ack(t, e, m.Receipt); err != nil {
			return err
		}
	}
	return nil
}

func (r *racer) entryOf(body []byte) (e *entry) {
	r.locked(func() {
		if at := slices.IndexFunc(r.entries, func(e *entry) bool { return e.body == string(body) }); at >= 0 {
			e = r.entries[at]
		}
	})
	return e
}

// ack repeats an ack until the fleet confirms it, or says that a command has been faster.
func (a *actor) ack(t *team, e *entry, receipt string) error {
	request := &pb.AckRequest{Queue: a.r.queue, Group: t.name, Receipts: []string{receipt}, Forward: true}
	return a.await("an ack is answered", func() (bool, error) {
		a.turn++
		at := interval{began: a.r.ticks.Add(1)}
		answer, err := a.hosts[a.turn%len(a.hosts)].Ack(a.ctx, connect.NewRequest(request))
		at.ended = a.r.ticks.Add(1)
		result := &pb.SettleResult{Code: uint32(codeOf(err)), Effect: pb.DetailOf(err).GetEffect()}
		if err == nil {
			result = answer.Msg.Results[0]
		}
		a.r.log(at, "%q acks %s: %s", t.name, e.body, cmp.Or(result.Name, fmt.Sprint(err)))
		switch c := code.Code(result.Code); {
		case result.Effect == pb.Effect_EFFECT_MAYBE && c == code.UnknownGroup:
			a.r.locked(func() { e.mayBeAcked = true })
		case result.Effect == pb.Effect_EFFECT_MAYBE, err != nil && result.Effect != pb.Effect_EFFECT_NONE:
			return false, fmt.Errorf("%w: ack: %v %v", errUndecided, result, err)
		case c == 0:
			a.r.locked(func() { e.acked[t] = at })
		case c != code.StaleOwner && c != code.UnknownGroup && a.passes(c):
			return false, nil
		}
		return true, nil
	})
}
