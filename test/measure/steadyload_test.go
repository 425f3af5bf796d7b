//go:build linux

package measure

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
	"github.com/tierq/tierq/test/internal/sqsuser"
)

const (
	steadyTenant = "team"
	steadyGroup  = "workers"
	dedupWindow  = 30 * time.Second
)

// lane is a queue that lives as long as a steady run, and its account.
type lane struct {
	*tally
	s *steady
	c *client.Client
}

// lane creates a queue. A nil group leaves the queue without one.
func (s *steady) lane(c *client.Client, a *tally, spec client.QueueSpec, group *client.GroupSpec) lane {
	require.NoError(s.T, c.EnsureQueue(s.T.Context(), a.name, spec))
	if group != nil {
		require.NoError(s.T, c.EnsureGroup(s.T.Context(), a.name, steadyGroup, *group))
	}
	s.tallies = append(s.tallies, a)
	return lane{a, s, c}
}

// tireless is a group in which leases that run out on a slow machine make no dead letters.
func (s *steady) tireless() *client.GroupSpec {
	return &client.GroupSpec{Lease: s.lease, UnlimitedAttempts: true, BackoffCap: time.Second}
}

// publish sends a batch of new messages. dress may be nil.
func (l lane) publish(c *client.Client, n int, dress func(uint64, *client.Message)) (ids []uint64, err error) {
	var batch []client.Message
	for range n {
		id, body := l.begin(l.s.loading)
		if body == nil {
			break
		}
		ids, batch = append(ids, id), append(batch, client.Message{Body: body})
		if dress != nil {
			dress(id, &batch[len(batch)-1])
		}
	}
	if len(batch) == 0 {
		return nil, nil
	}
	began := time.Now()
	stored, err := c.Publish(l.s.running, l.name, batch...)
	if err != nil || batch[0].DedupID == nil {
		return ids, err
	}
	again, err := c.Publish(l.s.running, l.name, batch[0])
	if err == nil && again[0].Address != stored[0].Address && time.Since(began) < dedupWindow {
		err = fmt.Errorf("message %d is stored twice in spite of its dedup id", ids[0])
	}
	return ids, err
}

// feed publishes so many messages a second, in batches.
func (l lane) feed(perSecond float64, batch int, dress func(uint64, *client.Message)) {
	l.s.repeat("publish to "+l.name, 4, perSecond/float64(batch), func(uint64) error {
		_, err := l.publish(l.c, batch, dress)
		return err
	})
}

// consume ends each message of a queue for which fate returns nil. fate may be nil.
func (l lane) consume(queue string, fate func(context.Context, uint64, *client.Delivery) error) {
	handle := func(ctx context.Context, d *client.Delivery) error {
		id, err := l.read(d.Body)
		if l.s.check("consume "+queue, err); err == nil && fate != nil {
			err = fate(ctx, id, d)
		}
		if err == nil {
			l.end(id)
		}
		return err
	}
	l.s.consumers.Go(func() {
		options := client.ConsumeOptions{Concurrency: 64, DrainTimeout: time.Second}
		l.s.check("consume "+queue, l.c.Consume(l.s.running, queue, steadyGroup, handle, options))
	})
}

// hold keeps a delivery for longer than its lease, which the client extends.
func (s *steady) hold(ctx context.Context) error {
	select {
	case <-time.After(s.long):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// startLoad starts the queues that live as long as the run. Each limit is far below what passes, and above what the
// tally's window lets be unfinished.
func (s *steady) startLoad(team *client.Client) {
	require.NoError(s.T, s.operator.PutTenant(s.T.Context(), &tierqv1.Tenant{Name: steadyTenant, MaxBytes: 128 << 20}))
	s.startLarge()
	s.startSmall(team)
	s.startKeyed(team)
	s.startChosen(team)
	s.startLimited(team)
	s.startLog()
	s.startExpiring()
	s.startSQS()
}

// startLarge carries most of the bytes. Now and then one message stays unfinished while many pass.
func (s *steady) startLarge() {
	const least, most, window = 32 << 10, 1 << 20, 64
	l := s.lane(s.operator, newTally("large", s.seed, least, most, window),
		client.QueueSpec{Partitions: 2, MaxBytes: 2 * window * most}, s.tireless())
	l.feed(s.largeBytes/((least+most)/2), 1, nil)
	l.consume(l.name, func(ctx context.Context, id uint64, d *client.Delivery) error {
		if id%1000 == 1 && d.Attempt == 1 {
			return s.hold(ctx)
		}
		return nil
	})
}

// startSmall has delays, times to live, dedup ids, retries, long leases and a dead-letter queue.
func (s *steady) startSmall(c *client.Client) {
	const dead = "small-dead"
	require.NoError(s.T, c.EnsureQueue(s.T.Context(), dead, client.QueueSpec{}))
	require.NoError(s.T, c.EnsureGroup(s.T.Context(), dead, steadyGroup, *s.tireless()))
	l := s.lane(c, newTally("small", s.seed, 50, 1000, 20_000),
		client.QueueSpec{Partitions: 4, MaxMessages: 30_000, DedupWindow: dedupWindow},
		&client.GroupSpec{Lease: s.lease, MaxAttempts: 3, Delays: []time.Duration{s.long / 10}, DeadLetterQueue: dead})
	l.feed(s.messages, 50, func(id uint64, m *client.Message) {
		switch n := l.draw(id, 'p', 100); {
		case n < 5:
			m.Delay = s.long * time.Duration(n+1) / 5
		case n < 15:
			m.TTL = time.Hour
		case n < 40:
			m.DedupID = strconv.AppendUint(nil, id, 10)
		}
	})
	l.consume(l.name, func(ctx context.Context, id uint64, d *client.Delivery) error {
		switch n := l.draw(id, 'c', 4000); {
		case n == 0 && d.Attempt == 1:
			return s.hold(ctx)
		case n < 20:
			return &client.Reject{Reason: "rejected"}
		case n < 40, n < 120 && d.Attempt == 1:
			return errors.New("failed")
		}
		return nil
	})
	l.consume(dead, nil)
}

// startKeyed has key order, a new producer for each publish, and dead letters that are redriven or purged.
func (s *steady) startKeyed(c *client.Client) {
	l := s.lane(c, newTally("keyed", s.seed, 50, 500, 5000), client.QueueSpec{KeyOrder: true},
		&client.GroupSpec{Lease: s.lease})
	s.repeat("a short-lived producer", 2, s.messages/200, func(uint64) error {
		return s.withClient(steadyTenant, func(c *client.Client) error {
			_, err := l.publish(c, 5, func(id uint64, m *client.Message) { m.Key = fmt.Append(nil, "key", id/3) })
			return err
		})
	})
	l.consume(l.name, func(_ context.Context, id uint64, d *client.Delivery) error {
		if l.draw(id, 'c', 10) == 0 && d.Round == 0 {
			return &client.Reject{Reason: "rejected"}
		}
		return nil
	})
	s.serve("clear dead letters", time.Second, func() error {
		letters, _, err := c.ListDeadLetters(s.running, l.name, steadyGroup, 0, 1000)
		var purge, redrive []uint64
		for _, d := range letters {
			id, err := l.read(d.Body)
			if err != nil {
				return err
			}
			if id%2 == 0 {
				l.end(id)
				purge = append(purge, d.Address)
			} else {
				redrive = append(redrive, d.Address)
			}
		}
		if len(purge) > 0 {
			_, err = c.PurgeDeadLetters(s.running, l.name, steadyGroup, purge...)
		}
		if half := len(redrive) / 2; half > 0 && err == nil { // A redrive of the fleet takes the first half.
			_, err = c.StartRedrive(s.running, &tierqv1.StartRedriveRequest{
				Queue: l.name, Group: steadyGroup, Letters: &tierqv1.LetterSelection{Addresses: redrive[:half]},
			})
			redrive = redrive[half:]
		}
		if len(redrive) > 0 && err == nil {
			_, _, err = c.RedriveDeadLetters(s.running, l.name, steadyGroup, redrive...)
		}
		return err
	})
}

// startLog keeps more for replay than its consumer can be behind.
func (s *steady) startLog() {
	const most, window = 2000, 2000
	l := s.lane(s.operator, newTally("log", s.seed, 500, most, window),
		client.QueueSpec{Log: true, RetainBytes: 4 * window * most}, s.tireless())
	l.feed(s.messages/4, 25, nil)
	l.consume(l.name, nil)
}

// startExpiring has no consumer. Its messages end by their time to live, which awaitEmpty checks.
func (s *steady) startExpiring() {
	l := s.lane(s.operator, newTally("expiring", s.seed, 50, 500, 1000),
		client.QueueSpec{TTL: 2 * time.Second, MaxMessages: 100_000}, &client.GroupSpec{})
	s.repeat("publish to "+l.name, 1, s.messages/200, func(uint64) error {
		ids, err := l.publish(l.c, 100, nil)
		for _, id := range ids {
			l.end(id)
		}
		return err
	})
}

func (s *steady) startSQS() {
	a := newTally("sqs", s.seed, 50, 4000, 1000).asText()
	s.tallies = append(s.tallies, a)
	q := s.sqs.Create(a.name, nil)
	s.repeat("send by SQS", 1, s.messages/200, func(uint64) error {
		var entries []sqsuser.Entry
		for range 10 {
			if _, body := a.begin(s.loading); body != nil {
				entries = append(entries, sqsuser.Entry{Body: string(body)})
			}
		}
		if len(entries) == 0 {
			return nil
		}
		return sendAll(q, entries)
	})
	for range 2 {
		s.serve("receive by SQS", time.Millisecond, func() error { return s.drainSQS(q, a) })
	}
}

// sendAll repeats a batch of which a restart has failed single entries. A refusal shows in the hosts' metrics.
func sendAll(q sqsuser.Queue, entries []sqsuser.Entry) error {
	return rig.Poll(rig.ReadyWithin, func() error { _, err := q.Send(entries...); return err })
}

// drainSQS receives once, and deletes what came. A message whose deletion fails comes again.
func (s *steady) drainSQS(q sqsuser.Queue, a *tally) error {
	got, err := q.TryReceive(10, 1, int(s.lease.Seconds()))
	var entries []sqsuser.Entry
	for i, m := range got {
		id, err := a.read([]byte(m.Body))
		if err != nil {
			return err
		}
		a.end(id)
		entries = append(entries, sqsuser.Entry{ID: strconv.Itoa(i), Handle: m.ReceiptHandle})
	}
	if len(entries) > 0 {
		err = q.Try("DeleteMessageBatch", object{"QueueUrl": q.Name, "Entries": entries}, nil)
	}
	return err
}
