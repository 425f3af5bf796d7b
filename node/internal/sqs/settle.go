package sqs

import (
	"cmp"
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierq/tierq/node/internal/sqs/wire"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

const (
	// nackReason is the reason of a failure that a client has asked for.
	nackReason  = "visibility timeout set to 0"
	messageGone = "Message does not exist or is not available for visibility timeout change"
)

// order is what the queue is to do with a receipt. Entries with equal orders share a call.
type order struct {
	deletes bool
	// acrossHomes is for a delete, seconds for a change of visibility.
	acrossHomes bool
	seconds     int64
}

// settling is one entry that deletes a message or changes its visibility.
type settling struct {
	handle handle
	err    error
	gone   bool // err says that the message to hide was deleted
}

func (c *call) deleteMessage(ctx context.Context) (any, error) {
	return nil, c.settleOne(ctx, deleteOrder)
}
func (c *call) changeVisibility(ctx context.Context) (any, error) {
	return nil, c.settleOne(ctx, hideOrder)
}

func (c *call) deleteBatch(ctx context.Context) (any, error) { return c.settleBatch(ctx, deleteOrder) }
func (c *call) changeVisibilityBatch(ctx context.Context) (any, error) {
	return c.settleBatch(ctx, hideOrder)
}

type orderFunc func(q target, e *wire.Entry, h handle) (order, error)

// deleteOrder lets a FIFO delete cross a change of home only within the timeout. An extended lease is recorded, so the
// new home knows its end.
func deleteOrder(q target, _ *wire.Entry, h handle) (order, error) {
	return order{deletes: true, acrossHomes: !q.fifo() || time.Now().UnixMilli() < h.endUnixMs}, nil
}

func hideOrder(_ target, e *wire.Entry, _ handle) (order, error) {
	if e.VisibilityTimeout == nil {
		return order{}, wire.Missing(visibilityTimeout)
	}
	seconds, err := within(visibilityTimeout, e.VisibilityTimeout, 0, maxVisibilitySeconds, 0)
	return order{seconds: seconds}, err
}

func (c *call) settleOne(ctx context.Context, orderOf orderFunc) error {
	q, err := c.queue(ctx)
	if err != nil {
		return err
	}
	all, err := c.settle(ctx, q, []wire.Entry{c.Entry}, orderOf)
	return cmp.Or(err, all[0].err)
}

func (c *call) settleBatch(ctx context.Context, orderOf orderFunc) (any, error) {
	q, err := c.queue(ctx)
	if err != nil {
		return nil, err
	}
	if err := c.checkEntries(); err != nil {
		return nil, err
	}
	all, err := c.settle(ctx, q, c.Entries, orderOf)
	if err != nil {
		return nil, err
	}
	return c.batchOf(func(i int) outcome {
		if all[i].gone { // AWS has another code for this in a batch.
			return outcome{err: wire.ReceiptHandleIsInvalid.With(messageGone)}
		}
		return outcome{err: all[i].err}
	}), nil
}

// settle carries out entries. A fault that is not the sender's fails the whole request, which SDKs then repeat.
func (c *call) settle(ctx context.Context, q target, entries []wire.Entry, orderOf orderFunc) ([]settling, error) {
	all := make([]settling, len(entries))
	byOrder := map[order][]*settling{}
	for i := range entries {
		s := &all[i]
		if s.handle, s.err = parseHandle(entries[i].ReceiptHandle); s.err != nil {
			continue
		}
		var o order
		if o, s.err = orderOf(q, &entries[i], s.handle); s.err == nil {
			byOrder[o] = append(byOrder[o], s)
		}
	}
	var calls errgroup.Group
	for o, open := range byOrder {
		carry := func() error {
			return persist(ctx, func(ctx context.Context) (err error) {
				open, err = c.carryOut(ctx, q, o, open)
				return err
			})
		}
		if len(byOrder) == 1 {
			return all, carry()
		}
		calls.Go(carry)
	}
	return all, calls.Wait()
}

// carryOut makes one call, and returns the entries that are still open, with the reason.
func (c *call) carryOut(ctx context.Context, q target, o order, open []*settling) (left []*settling, _ error) {
	receipts := make([]string, len(open))
	for i, s := range open {
		receipts[i] = s.handle.receipt
	}
	resp, err := c.callFor(ctx, q, o, receipts)
	if refused(err, code.UnknownGroup) { // No receive has made the group, so no handle is of this queue.
		for _, s := range open {
			s.err = invalidHandle(s.handle.String())
		}
		return nil, nil
	}
	if err != nil {
		return open, err
	}
	for i, r := range resp.GetResults() {
		if !open[i].conclude(q, o, r) {
			left, err = append(left, open[i]), code.New(code.Code(r.GetCode()), "%s", r.GetText())
		}
	}
	return left, err
}

func (c *call) callFor(ctx context.Context, q target, o order, receipts []string) (*tierqv1.SettleResponse, error) {
	switch groups := c.Services.Groups; {
	case o.deletes:
		return once(ctx, groups.Ack, &tierqv1.AckRequest{
			Queue: q.Name, Receipts: receipts, Forward: true, AcrossHomes: o.acrossHomes, LiveLease: q.fifo(),
		})
	case o.seconds == 0: // A release would not count the receive.
		return once(ctx, groups.Nack, &tierqv1.NackRequest{
			Queue: q.Name, Receipts: receipts, Forward: true, DelayMs: new(uint64(0)), Reason: nackReason,
		})
	default:
		return once(ctx, groups.Extend, &tierqv1.ExtendRequest{
			Queue: q.Name, Receipts: receipts, Forward: true, LeaseMs: uint64(o.seconds) * 1000,
		})
	}
}

// conclude gives an entry the answer of SQS, and reports false if the result decides nothing.
func (s *settling) conclude(q target, o order, r *tierqv1.SettleResult) bool {
	invalid := func(reason string) error { return wire.InvalidValue("ReceiptHandle", s.handle, reason) }
	switch result := code.Code(r.GetCode()); {
	case r.GetAlready() || result == code.UnknownMessage:
		if !o.deletes {
			s.err, s.gone = invalid(messageGone+"."), true
		}
	case result == 0:
	case result == code.UnknownDelivery || result == code.StaleOwner:
		if q.fifo() {
			s.err = invalid("The receipt handle has expired.")
		}
	case result == code.InvalidReceipt:
		s.err = invalidHandle(s.handle.String())
	case result == code.InvalidArgument:
		s.err = wire.InvalidValue(visibilityTimeout, o.seconds,
			"Total VisibilityTimeout for the message is beyond the limit [43200 seconds]")
	default:
		return false
	}
	return true
}
