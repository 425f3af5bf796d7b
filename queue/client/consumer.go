package client

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// NoWait as ReceiveOptions.Wait returns at once with what is ready.
const NoWait time.Duration = -1

// ReceiveOptions say what one receive wants. The zero value: one message, a long poll of 5 s, the group's lease.
type ReceiveOptions struct {
	// Max is 1 to 1,000; 0 means 1.
	Max int
	// MaxBytes bounds bodies, keys and headers; 0 means as much as fits an answer, which stays below 4 MiB.
	// At least one message is returned whatever its size.
	MaxBytes int
	// Wait is the long poll, at most 20 s; 0 means 5 s, NoWait returns at once.
	Wait time.Duration
	// Lease overrides the group's; 0 keeps it.
	Lease time.Duration
	// Consumer names this consumer, for limits and for people.
	Consumer string
	// MinIndex waits until the home has applied this index of the shard: read your writes (Published.Index). In a queue of
	// several partitions it needs Partition.
	MinIndex uint64
	// Partition asks one partition; nil all of them.
	Partition *uint32
	// OnePerKey takes one message of each key, even in a group with key batches.
	OnePerKey bool
	// MaxPerKey bounds each key batch; 0 means no bound.
	MaxPerKey int
}

const defaultWait = 5 * time.Second

// Receive leases up to o.Max messages of group (empty: the default group, made by the first receive) to the caller. It
// returns none, and no error, when the wait ends with nothing ready. A message whose answer is lost on the way comes again
// when its lease runs out.
//
// In a queue of several partitions it goes from home to home, and stays a moment at each while it waits; Consume waits at all
// of them at once.
func (c *Client) Receive(ctx context.Context, queue, group string, o ReceiveOptions) ([]*Delivery, error) {
	if o.Wait == 0 {
		o.Wait = defaultWait
	}
	if o.Partition != nil {
		res, err := c.receive(ctx, homeIn(queue, *o.Partition, group), o.Partition, o)
		return deliveriesOf(queue, group, res), err
	}
	n, err := c.partitionsOf(ctx, queue)
	switch {
	case err != nil:
		return nil, err
	case n > 1:
		return c.receiveAround(ctx, queue, group, o, n)
	}
	res, err := c.receive(ctx, homeOf(queue, group), nil, o)
	return deliveriesOf(queue, group, res), err
}

func (c *Client) receive(ctx context.Context, to route, partition *uint32, o ReceiveOptions) (*tierqv1.ReceiveResponse, error) {
	return c.receiveAs(ctx, how{to: to}, receiveStub, partition, o)
}

// receiveAs is receive with the route and other wishes in h.
func (c *Client) receiveAs(ctx context.Context, h how, ask receiveCall, partition *uint32,
	o ReceiveOptions) (*tierqv1.ReceiveResponse, error) {
	to := h.to
	req := &tierqv1.ReceiveRequest{
		Queue: to.queue, Partition: partition, Group: to.group, MaxMessages: uint32(max(o.Max, 0)), MaxBytes: uint32(max(o.MaxBytes, 0)),
		WaitMs: proto.Uint32(uint32(wireMillis(o.Wait))), Consumer: o.Consumer, MinIndex: o.MinIndex,
		OnePerKey: o.OnePerKey, MaxPerKey: uint32(min(max(o.MaxPerKey, 0), maxReceipts)),
	}
	if o.Lease > 0 {
		req.LeaseMs = proto.Uint64(wireMillis(o.Lease))
	}
	var from string
	h.idempotent, h.wait, h.from = true, max(o.Wait, 0), &from
	waitEnds := time.Now().Add(h.wait)
	h.failed = func(e *code.Error) {
		if refusesToken(e) { // A wait that began anew with each token might never end.
			req.WaitMs = proto.Uint32(uint32(wireMillis(time.Until(waitEnds))))
		}
	}
	res, err := call(ctx, c, h, ask, req)
	c.heardPartitions(to.queue, res.GetPartitions())
	c.heardWarning(to.queue, res.GetWarning())
	for _, e := range res.GetElsewhere() {
		if e.Api != "" {
			c.router.hint(homeIn(to.queue, e.Partition, to.group), e.Api, from)
		}
	}
	return res, err
}

func deliveriesOf(queue, group string, res *tierqv1.ReceiveResponse) []*Delivery {
	out := make([]*Delivery, len(res.GetMessages()))
	for i, m := range res.GetMessages() {
		out[i] = deliveryOf(queue, group, m)
	}
	return out
}

func homeOf(queue, group string) route { return homeIn(queue, 0, group) }

func homeIn(queue string, partition uint32, group string) route {
	return route{kind: toHome, queue: queue, partition: partition, group: group}
}

// Settled is the answer to one receipt.
type Settled struct {
	Receipt string
	Address uint64
	// Already says that the message had been finished before.
	Already bool
	// Err is why nothing was changed (EffectNone), or that it is not known (EffectMaybe).
	Err *code.Error
	// Warning says what the host has shortened or left out in order to settle: a delay or a hold.
	Warning string
}

// Ack finishes messages: nil means applied, and they are never delivered again (G5). The results are in the receipts'
// order; the error is the first one's that has one, or the call's. An ack of unknown outcome is repeated until ctx ends.
func (c *Client) Ack(ctx context.Context, queue, group string, receipts ...string) ([]Settled, error) {
	return c.settle(ctx, homeOf(queue, group), nil, &settling{kind: "ack"}, receipts)
}

// AckOptions change which receipts an ack honours.
type AckOptions struct {
	// AcrossHomes honours the receipt of a lease that failed, or that an earlier home has not recorded, unless the
	// present home knows that somebody has had the message since.
	AcrossHomes bool
	// LiveLease refuses a lease that has run out or was given back.
	LiveLease bool
	// Late finishes the message even if it was nacked, has been delivered again, or is a dead letter that is still in
	// its group. Late implies AcrossHomes, and excludes LiveLease.
	Late bool
}

// AckWith is Ack with options. With any option, the ack of a finished message succeeds and is Already.
func (c *Client) AckWith(ctx context.Context, queue, group string, o AckOptions,
	receipts ...string) ([]Settled, error) {
	return c.settle(ctx, homeOf(queue, group), nil, &settling{kind: "ack", ack: o}, receipts)
}

// Nack gives messages back and counts a failure. delay overrides the group's backoff; below 0 it does not. A nack of
// unknown outcome is not repeated: the message comes again anyway, at the latest when its lease runs out.
func (c *Client) Nack(ctx context.Context, queue, group string, delay time.Duration, reason string, receipts ...string) ([]Settled, error) {
	return c.NackWith(ctx, queue, group, delay, Failure{Reason: reason}, receipts...)
}

// Release gives messages back without counting a failure. Like Nack it is not repeated when its outcome is unknown.
func (c *Client) Release(ctx context.Context, queue, group string, receipts ...string) ([]Settled, error) {
	return c.settle(ctx, homeOf(queue, group), nil, &settling{kind: "release"}, receipts)
}

// Reject makes dead letters of messages now.
func (c *Client) Reject(ctx context.Context, queue, group, reason string, receipts ...string) ([]Settled, error) {
	return c.RejectWith(ctx, queue, group, Failure{Reason: reason}, receipts...)
}

// Extend makes leases end lease from now; 0 ends them at once, which counts an attempt. An extend
// of unknown outcome is repeated.
func (c *Client) Extend(ctx context.Context, queue, group string, lease time.Duration, receipts ...string) ([]Settled, error) {
	return c.settle(ctx, homeOf(queue, group), nil, &settling{kind: "extend", lease: lease}, receipts)
}

// settling is what is done to leases. kind is ack, nack, release, reject or extend.
type settling struct {
	kind   string
	delay  time.Duration // of a release, or of a nack: there, below 0 is the group's backoff
	hold   Scope         // of a release
	reason string
	detail string        // of a nack or a reject
	giveUp time.Duration // of a release with a reason
	lease  time.Duration
	// patient: of an ack by a stream whose answer nobody waits for
	patient bool
	ack     AckOptions // AcrossHomes holds for every kind
	// insists: of a nack, release or reject that is repeated like an ack
	insists bool
	// unsent: of a release that returns the tokens of rate limits
	unsent bool
	// excusable: of a nack that a stop may have caused
	excusable bool
}

// acrossHomes is also set for a late ack, because an older host knows only that option.
func (s *settling) acrossHomes() bool { return s.ack.AcrossHomes || s.ack.Late }

// repeats says that the call may be made again when its outcome is unknown.
func (s *settling) repeats() bool { return s.kind == "ack" || s.kind == "extend" || s.insists }

func (s *settling) delayMs() *uint64 {
	if s.delay < 0 || s.delay == 0 && s.kind != "nack" {
		return nil
	}
	return proto.Uint64(wireMillis(s.delay))
}

// settle makes the unary call; partition nil lets the host find the receipts' partitions. Receipts whose home moved while
// the others were settled are taken to the new one: they are good there.
func (c *Client) settle(ctx context.Context, to route, partition *uint32, s *settling, receipts []string) ([]Settled, error) {
	out, err := c.settleUntilKnown(ctx, to, partition, s, receipts)
	var moved []string
	for _, r := range out {
		if r.Err != nil && r.Err.Code == code.NotOwner && r.Err.Effect == code.EffectNone {
			moved = append(moved, r.Receipt)
		}
	}
	if len(moved) == 0 || len(moved) == len(out) { // all of them: the call was refused, after it had looked for the home
		return out, err
	}
	again, _ := c.settleUntilKnown(ctx, to, partition, s, moved)
	err = nil
	for i := range out {
		if len(again) > 0 && out[i].Receipt == again[0].Receipt && out[i].Err != nil && out[i].Err.Code == code.NotOwner {
			out[i], again = again[0], again[1:]
		}
		if err == nil && out[i].Err != nil {
			err = out[i].Err
		}
	}
	return out, err
}

func (c *Client) settleOnce(ctx context.Context, to route, partition *uint32, s *settling, receipts []string) ([]Settled, error) {
	q, g := to.queue, to.group
	switch s.kind {
	case "ack":
		return settle(ctx, c, to, receipts, s, ackStub, &tierqv1.AckRequest{Queue: q, Partition: partition, Group: g,
			Receipts: receipts, AcrossHomes: s.acrossHomes(), LiveLease: s.ack.LiveLease, Late: s.ack.Late})
	case "nack":
		return settle(ctx, c, to, receipts, s, nackStub, &tierqv1.NackRequest{Queue: q, Partition: partition, Group: g,
			Receipts: receipts, Reason: s.reason, DelayMs: s.delayMs(), AcrossHomes: s.ack.AcrossHomes,
			Detail: s.detail, Worker: s.worker()})
	case "release":
		return settle(ctx, c, to, receipts, s, releaseStub, &tierqv1.ReleaseRequest{Queue: q, Partition: partition,
			Group: g, Receipts: receipts, DelayMs: wireMillis(s.delay), Hold: string(s.hold), Unsent: s.unsent,
			AcrossHomes: s.ack.AcrossHomes, Reason: s.reason, GiveUpAfterMs: wireMillis(s.giveUp), Worker: s.worker()})
	case "reject":
		return settle(ctx, c, to, receipts, s, rejectStub, &tierqv1.RejectRequest{Queue: q, Partition: partition,
			Group: g, Receipts: receipts, Reason: s.reason, AcrossHomes: s.ack.AcrossHomes,
			Detail: s.detail, Worker: s.worker()})
	}
	return settle(ctx, c, to, receipts, s, extendStub, &tierqv1.ExtendRequest{Queue: q, Partition: partition, Group: g,
		Receipts: receipts, LeaseMs: wireMillis(s.lease), EndNow: s.lease <= 0, AcrossHomes: s.ack.AcrossHomes})
}

func settle[Req any](ctx context.Context, c *Client, to route, receipts []string, s *settling, f stub[Req, tierqv1.SettleResponse], req *Req) ([]Settled, error) {
	if len(receipts) == 0 {
		return nil, code.New(code.BatchEmpty, "no receipt given")
	}
	maybe := false // an earlier try may have been applied, so that a refusal is no proof that nothing was
	h := how{to: to, mutates: true, idempotent: s.repeats(), failed: func(e *code.Error) { maybe = maybe || e.Effect == code.EffectMaybe }}
	res, err := call(ctx, c, h, f, req)
	if err != nil {
		return settleAll(receipts, callError(err)), err
	}
	return s.read(receipts, res.Results, maybe)
}

// read reads the results of one call. maybe says that an earlier try of it may have been applied.
func (s *settling) read(receipts []string, results []*tierqv1.SettleResult, maybe bool) ([]Settled, error) {
	if len(results) != len(receipts) {
		e := code.Maybe(code.Internal, nil, "the host answered %d results to %d receipts", len(results), len(receipts))
		return settleAll(receipts, e), e
	}
	out := make([]Settled, len(receipts))
	var first error
	for i, r := range results {
		out[i] = Settled{Receipt: receipts[i], Address: r.Address, Already: r.Already, Warning: r.Warning}
		if cd := code.Code(r.Code); cd != 0 && cd != code.OK {
			out[i].Err = sticky((&tierqv1.ErrorDetail{Code: r.Code, Effect: r.Effect, Text: r.Text}).Err(), maybe)
		} else {
			out[i].Err = s.ignored(r)
		}
		if first == nil && out[i].Err != nil {
			first = out[i].Err
		}
	}
	return out, first
}

func settleAll(receipts []string, e *code.Error) []Settled {
	out := make([]Settled, len(receipts))
	for i, r := range receipts {
		out[i] = Settled{Receipt: r, Err: e}
	}
	return out
}

const (
	// aroundStay is how long a receive waits at one home before it looks at the next.
	aroundStay = 200 * time.Millisecond
	// aroundTry is how long a home that does not answer is tried before the next has its turn.
	aroundTry = time.Second
)

// passes reports whether one home's refusal leaves hope in the others, or in itself later.
func passes(e *code.Error) bool {
	switch e.Code {
	case code.DeadlineExceeded, code.GroupPaused, code.ConsumerLimit, code.MaxWaitingPulls:
		return true
	}
	return worthWaiting(e)
}

// firstHome returns the partition at which a receive begins, so that one home's backlog starves no other home. Steps of
// the golden ratio spread the receives of each group evenly, also if several groups take turns.
func (c *Client) firstHome(queue string, n uint32) uint32 {
	l := c.placerOf(queue)
	if l == nil {
		return 0
	}
	const goldenRatio = 0x9e3779b9 // of 1<<32
	return uint32(uint64((l.receives.Add(1)-1)*goldenRatio) * uint64(n) >> 32)
}

// receiveAround goes from home to home of n partitions until something comes or the wait is over. It fails only when no home
// has answered, if a home cannot read its messages, or if every partition is paused or at a limit.
func (c *Client) receiveAround(ctx context.Context, queue, group string, o ReceiveOptions, n uint32) ([]*Delivery, error) {
	began, wait := time.Now(), max(o.Wait, 0)
	late := c.newLateAnswers()
	defer late.close()
	first := c.firstHome(queue, n)
	for round := 0; ; round++ {
		served := make([]bool, n)
		answered, failed, unreadable := false, error(nil), error(nil)
		free, heldUp := false, error(nil)
		for i := range n {
			if c.forwards() { // One host waits at all homes.
				res, err := late.receiveForwarded(ctx, homeOf(queue, group), o, began.Add(wait))
				if err != nil || len(res.Messages) > 0 || len(res.Elsewhere) == 0 {
					return deliveriesOf(queue, group, res), err
				}
			}
			p := (first + i + uint32(round)) % n
			if served[p] {
				continue
			}
			one := o
			if one.Wait = min(aroundStay, wait-time.Since(began)); one.Wait <= 0 || round == 0 {
				one.Wait = NoWait
			}
			try, cancel := context.WithTimeout(ctx, aroundTry+max(one.Wait, 0))
			res, err := c.receiveAs(try, how{to: homeIn(queue, p, group)}, late.stub, nil, one)
			cancel()
			if len(res.GetMessages()) == 0 {
				if earlier := late.take(); earlier != nil {
					return deliveriesOf(queue, group, earlier), nil
				}
			}
			switch {
			case err != nil && !passes(callError(err)):
				return nil, err
			case err != nil:
				if failed = err; callError(err).IsUnreadable() {
					unreadable = err
				}
				continue
			case len(res.Messages) > 0:
				return deliveriesOf(queue, group, res), nil
			}
			if answered, free = true, free || res.HeldUp == nil; res.HeldUp != nil {
				heldUp = res.HeldUp.Err()
			}
			for i := range served {
				served[i] = served[i] || !slices.ContainsFunc(res.Elsewhere, func(e *tierqv1.PartitionHome) bool { return e.Partition == uint32(i) })
			}
		}
		switch {
		case isCancelled(ctx):
			return nil, cancelled(ctx, nil, false)
		case time.Since(began) < wait && ctx.Err() == nil && answered:
		case round == 0 && c.forwards() && ctx.Err() == nil: // A home has turned out to be unreachable.
		case time.Since(began) < wait && ctx.Err() == nil:
			// Some refusals come at once, such as that too many wait already.
			if c.sleep(ctx, min(c.retryPause(round, callError(failed)), wait-time.Since(began))) != nil {
				if isCancelled(ctx) {
					return nil, cancelled(ctx, callError(failed), false)
				}
				return nil, failed
			}
		case answered && !free && failed == nil:
			return nil, heldUp
		case answered:
			return nil, unreadable
		default:
			return nil, failed
		}
	}
}
