//go:build sim && linux && amd64

package main

import (
	"context"
	"errors"
	"time"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/rig"
)

// consumer is a way to consume a queue.
type consumer string

const (
	streaming consumer = "streaming consumer"
	polling   consumer = "polling consumer"
	// competing has a slow consumer at each host, which follows no redirect. It would notice two homes.
	competing consumer = "a consumer at each host"
	// reading receives with the min_index of each publish.
	reading consumer = "reads its own writes"
	// idle leaves a queue alone, so that it can go cold. The scenario starts a consumer when it checks the queue.
	idle consumer = "no consumer until the end"
)

func (u *users) consume(q *queue) {
	switch q.consumer {
	case streaming:
		u.stream(q)
		return
	case idle:
		return
	case competing:
		for _, h := range u.fullHosts() {
			go u.compete(q, h)
		}
	}
	for q.consumer != polling && !u.quiet { // The polling consumer takes what the others leave.
		time.Sleep(200 * ms)
	}
	u.poll(q)
}

// delivery is one time that a consumer has a message.
type delivery struct {
	*message
	partition uint32
	receipt   string
	turn      account.Turn
	redriven  bool
	want      account.Ending
}

// delivered checks a delivery that the fleet has started no earlier than asked.
func (u *users) delivered(q *queue, d *client.Delivery, asked time.Time) *delivery {
	m, p, epoch := u.messageOf(q, d.Body), q.partition(d.Partition), rig.EpochOf(d.Receipt)
	u.detail("users", "%s message %d is delivered: address %d/%d, epoch %d, lease %d, attempt %d, round %d", q.name,
		m.id, d.Partition, d.Address, epoch, rig.LeaseOf(d.Receipt), d.Attempt, d.Round)
	u.count("total: deliveries")
	if m.delivered = true; m.sent.After(asked) {
		asked = m.sent
	}
	u.must(q.stops.Delivered(asked, time.Now()), "G11: %s is paused", q.name)
	noted := *d
	if d.Producer == 0 { // A letter returns from a dead-letter queue as a new message.
		noted.Address, noted.Round = 0, d.Round+1
	}
	got := &delivery{message: m, partition: d.Partition, receipt: d.Receipt, turn: q.account.Received(&noted, asked),
		redriven: noted.Round > 0}
	u.checkAccount(q)

	newest, err := p.homes.Delivered(epoch, asked, time.Now())
	if u.must(err, "G4: %s", q.name); newest {
		u.count("total: homes")
		u.say("users", "%s/%d delivers in epoch %d", q.name, d.Partition, epoch)
	}
	if !got.redriven {
		u.must(p.order.Stored(m.id, d.Address, m.key), "G6: %s", q.name)
		u.must(p.order.Delivered(m.id, d.Address, m.key), "G6: %s", q.name)
	}
	if m.missedIn == epoch && d.Attempt == 1 { // No other receive has had the message.
		u.fail("G3: %s: a receive with the min_index of message %d has not seen it", q.name, m.id)
	}
	if early := time.Until(m.due); early > u.clockSlack(m.sent) {
		u.fail("safety: %s message %d is delivered %v before its delay ends", q.name, m.id, early)
	}
	return got
}

// decide chooses how a delivery is to end, just before the consumer settles it.
func (u *users) decide(q *queue, d *delivery) {
	switch {
	case d.poison && !d.redriven && !u.quiet:
		d.want = account.Rejected
	case u.oneIn(20) && !u.quiet && q.consumer != reading && !q.steady:
		d.want = account.Nacked
	default:
		d.want, d.ackEpoch = account.Acked, max(d.ackEpoch, rig.EpochOf(d.receipt))
	}
	if q.account.Settling(d.turn); d.want != account.Nacked {
		q.partition(d.partition).order.Finishing(d.id)
	}
}

func (u *users) settled(q *queue, d *delivery, s client.Settled) {
	u.detail("users", "%s message %d of epoch %d is settled as %d: already %v, %v", q.name, d.id,
		rig.EpochOf(d.receipt), d.want, s.Already, s.Err)
	if d.want == account.Acked && (s.Err == nil || s.Err.Effect == code.EffectMaybe) {
		d.acked = true
	}
	if d.want == account.Acked && s.Err == nil {
		q.partition(d.partition).acked = time.Now()
	}
	ending := d.want
	if d.want == account.Acked && rig.EpochOf(d.receipt) < d.ackEpoch {
		// An ack of a finished message is OK, so the answer does not say whether this receipt was fenced.
		ending = account.AckUnknown
	}
	q.account.Settled(d.turn, ending, s.Err)
	u.checkAccount(q)
}

func (u *users) stream(q *queue) {
	began, open := time.Now(), map[string]*delivery{}
	err := u.client.Consume(q.ctx, q.name, group, func(_ context.Context, got *client.Delivery) error {
		d := u.delivered(q, got, began)
		open[d.receipt] = d
		switch u.decide(q, d); d.want {
		case account.Rejected:
			return &client.Reject{Reason: "poison"}
		case account.Nacked:
			return errors.New("once more")
		}
		return nil
	}, client.ConsumeOptions{Concurrency: 4, OnSettled: func(got *client.Delivery, s client.Settled) {
		if d := open[got.Receipt]; d != nil {
			delete(open, got.Receipt)
			u.settled(q, d, s)
		}
	}})
	if q.ctx.Err() == nil {
		u.fail("recovery: the consumer of %s has ended: %v", q.name, err)
	}
}

func (u *users) poll(q *queue) {
	for q.ctx.Err() == nil {
		asked := time.Now()
		got, err := u.client.Receive(q.ctx, q.name, group, client.ReceiveOptions{Max: 32, Wait: 20 * sec})
		if err != nil {
			time.Sleep(300 * ms)
		}
		for _, d := range got {
			go u.settle(q, u.delivered(q, d, asked))
		}
	}
}

func (u *users) settle(q *queue, d *delivery) {
	var results []client.Settled
	var err error
	switch u.decide(q, d); d.want {
	case account.Rejected:
		results, err = u.client.Reject(q.ctx, q.name, group, "poison", d.receipt)
	case account.Nacked:
		results, err = u.client.Nack(q.ctx, q.name, group, 0, "once more", d.receipt)
	default:
		results, err = u.client.Ack(q.ctx, q.name, group, d.receipt)
	}
	if len(results) == 0 {
		if results = []client.Settled{{Err: code.Of(err)}}; results[0].Err == nil {
			u.fail("G8: a settle has neither a result nor a code: %v", err)
		}
	}
	u.settled(q, d, results[0])
}
