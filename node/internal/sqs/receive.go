package sqs

import (
	"context"
	"sync"
	"time"

	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/node/internal/sqs/wire"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// shortPollMs is the wait of a receive that asks for none, because the home may apply a send a moment after its
// answer. The wait also slows a program that loops over short polls, which take about as long at AWS.
const shortPollMs = 50

// rereadTimeout bounds how long a receive that has messages waits for the catalog.
const rereadTimeout = time.Second

func (c *call) receiveMessage(ctx context.Context) (any, error) {
	q, err := c.queue(ctx)
	if err != nil {
		return nil, err
	}
	m, wait, err := c.receiveOf(q)
	if err != nil {
		return nil, err
	}
	messages := c.receivedBefore(ctx, q)
	if messages == nil {
		if messages, err = c.await(ctx, q, m, time.Now().Add(wait)); err != nil {
			return nil, err
		}
	}
	if err := c.stillKnown(); err != nil {
		c.giveBack(ctx, q, messages)
		return nil, err
	}
	switch {
	case len(messages) == 0:
	case c.peeks():
		c.uncover(ctx, q, messages)
	default:
		c.unsent = func() { c.giveBack(ctx, q, messages) }
		c.rememberReceive(q, messages)
	}
	answer := new(wire.Received)
	for _, one := range messages {
		answer.Messages = append(answer.Messages, c.render(q, one))
	}
	return answer, nil
}

func (c *call) receiveOf(q target) (*tierqv1.ReceiveRequest, time.Duration, error) {
	count, err := within("MaxNumberOfMessages", c.MaxNumberOfMessages, 1, maxEntries, 1)
	if err != nil {
		return nil, 0, err
	}
	wait, err := within("WaitTimeSeconds", c.WaitTimeSeconds, 0, maxWaitSeconds, q.number(waitSeconds))
	if err != nil {
		return nil, 0, err
	}
	hide, err := within(visibilityTimeout, c.VisibilityTimeout, 0, maxVisibilitySeconds, 0)
	if err != nil {
		return nil, 0, err
	}
	m := &tierqv1.ReceiveRequest{Queue: q.Name, MaxMessages: uint32(count), Forward: true, CountExpiry: true}
	if c.peeks() {
		m.LeaseMs = new(uint64(attemptTimeout.Milliseconds()))
	} else if c.VisibilityTimeout != nil {
		m.LeaseMs = new(uint64(hide) * 1000)
	}
	return m, max(time.Duration(wait)*time.Second, shortPollMs*time.Millisecond),
		checkID("ReceiveRequestAttemptId", c.ReceiveRequestAttemptID)
}

// peeks reports whether a receive asks to hide nothing.
func (c *call) peeks() bool { return c.VisibilityTimeout != nil && *c.VisibilityTimeout == 0 }

// uncover ends the leases of a peek before its answer. A lease of 0 would end only by a command after the answer, and
// the client's next receive could miss its messages. If the nack fails, the short leases run out.
func (c *call) uncover(ctx context.Context, q target, messages []incoming) {
	receipts := make([]string, len(messages))
	for i := range messages {
		messages[i].handle.endUnixMs, receipts[i] = 0, messages[i].GetReceipt()
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), attemptTimeout)
	defer cancel()
	_, _ = c.callFor(ctx, q, order{seconds: 0}, receipts)
}

// await receives until there are messages or the wait is over.
func (c *call) await(ctx context.Context, q target, m *tierqv1.ReceiveRequest, end time.Time) ([]incoming, error) {
	ctx, leave := c.Seat(ctx)
	defer leave()
	for {
		var resp *tierqv1.ReceiveResponse
		err := persist(ctx, func(context.Context) (err error) { // A long poll outlasts an attempt.
			m.WaitMs = new(uint32(max(time.Until(end), 0).Milliseconds()))
			resp, err = once(ctx, c.Services.Groups.Receive, m)
			return err
		})
		// A receive without a wait outlasts the home's lease and records if a message is ready. A short wait does not.
		if wait := m.GetWaitMs(); err == nil && len(resp.GetMessages()) == 0 && wait > 0 && wait <= shortPollMs {
			end = time.Time{}
			continue
		}
		if err != nil || len(resp.GetMessages()) == 0 {
			return nil, receiveFault(q, err)
		}
		messages, err := c.accept(ctx, q, resp.GetMessages())
		if err != nil || len(messages) > 0 || time.Now().After(end) {
			return messages, err
		}
	}
}

// receiveFault returns nil for a refusal that SQS shows as an empty queue.
func receiveFault(q target, err error) error {
	full := refused(err, code.ConsumerLimit) && apierror.Of(err).RetryAfterMs == 0 // Otherwise it is a tenant's quota.
	switch {
	case refused(err, code.GroupPaused), full && q.fifo():
		return nil
	case full:
		return wire.OverLimit.With("The queue has as many messages in flight as it allows: delete some.")
	}
	return err
}

// accept gives messages their handles. It removes those whose retention is over, and hides those whose delay is not.
func (c *call) accept(ctx context.Context, q target, list []*tierqv1.Message) (fresh []incoming, _ error) {
	var old []string
	var early []incoming
	now, clockErr := c.Now()
	latest := sync.OnceValue(func() target { return c.reread(ctx, q) }) // The retention may have just been raised.
	for _, one := range list {
		if int(one.GetPartition()) >= len(q.Shards) { // The queue has grown.
			grown, err := c.find(ctx, q.Name)
			if err != nil || int(one.GetPartition()) >= len(grown.Shards) {
				c.Services.GiveBack(ctx, q.Name, list)
				return nil, err
			}
			q = grown
		}
		m := incoming{
			Message: one, at: place{q.Shards[one.GetPartition()], one.GetAddress()},
			handle: handle{one.GetReceipt(), time.Now().UnixMilli() + int64(one.GetLeaseMs())},
		}
		switch {
		case clockErr == nil && m.outlived(q, uint64(now)) && m.outlived(latest(), uint64(now)):
			old = append(old, one.GetReceipt())
		case clockErr == nil && m.delayLeft(q, now) > 0:
			early = append(early, m)
		default:
			fresh = append(fresh, m)
		}
	}
	c.hideEarly(ctx, q, early, now)
	if old != nil { // A message that this ack misses comes again, and is removed then.
		_, _ = once(ctx, c.Services.Groups.Ack, &tierqv1.AckRequest{Queue: q.Name, Receipts: old, Forward: true})
	}
	return fresh, nil
}

// reread returns a queue as the fleet has it now. If that cannot be told soon, the result is a queue without retention.
func (c *call) reread(ctx context.Context, q target) target {
	ctx, cancel := context.WithTimeout(ctx, rereadTimeout)
	defer cancel()
	latest, _ := c.find(ctx, q.Name)
	return latest
}

// outlived reports whether SQS has sent a message longer ago than its queue's retention. The queue only lengthens a
// stored life, so it misses a dead letter's time in the source queue, and a retention that was shortened.
func (m incoming) outlived(q target, nowUnixMs uint64) bool {
	_, bySQS := m.headers().lookUp(markHeader)
	_, sqsQueue := q.Labels[attributePrefix+created]
	redriven := m.GetRound() > 0
	return bySQS && sqsQueue && !redriven && q.Options.TTLMs > 0 && m.sentUnixMs(q)+q.Options.TTLMs < nowUnixMs
}

// giveBack frees messages that no client has seen, without counting a receive.
func (c *call) giveBack(ctx context.Context, q target, messages []incoming) {
	var list []*tierqv1.Message
	for _, m := range messages {
		list = append(list, m.Message)
	}
	c.Services.GiveBack(ctx, q.Name, list)
}
