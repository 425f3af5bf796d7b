package node

import (
	"context"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// renewingUser publishes numbers to a queue of its own, and consumes them. A handler acks most numbers, and rejects
// every tenth, because a reject is not repeated after an ordinary break.
type renewingUser struct {
	queue          string
	options        client.Options
	ordered, polls bool

	f    *partitionFleet
	plan renewalPlan
	c    *client.Client

	tokens, spans, settled atomic.Int64
	spanning               atomic.Bool // a handler waits for a renewal
	published              int64
	slowest                time.Duration // of the publishes

	mu        sync.Mutex
	givenBack int
	handled   map[int]string // the receipt, by number
	last      map[string]int // by key
}

func (u *renewingUser) prepare(f *partitionFleet, plan renewalPlan) {
	u.f, u.plan, u.handled, u.last = f, plan, map[int]string{}, map[string]int{}
	options := &tierqv1.QueueOptions{}
	if u.ordered {
		options.Ordering = tierqv1.Ordering_ORDERING_KEY
	}
	f.queue(u.queue, 2, options)
	group := &tierqv1.CreateGroupRequest{Queue: u.queue, Name: "g",
		Config: &tierqv1.GroupConfig{MaxAttempts: 1, LeaseMs: uint64(plan.lease.Milliseconds())}}
	if u.options.Forward {
		group.HomeHost = 2 // The client begins at host 1.
	}
	_, err := f.c.CreateGroup(f.ctx, group)
	require.NoError(f, err)
	o := u.options
	o.TokenSource = func(ctx context.Context) (string, error) {
		defer u.tokens.Add(1)
		return u.options.TokenSource(ctx)
	}
	u.c = f.renewing(o)
}

// run publishes until loaded ends, and consumes until all messages are settled.
func (u *renewingUser) run(loaded context.Context) {
	var consumers sync.WaitGroup
	defer consumers.Wait()
	ctx, stop := context.WithCancel(u.f.ctx)
	defer stop()
	handle := func(ctx context.Context, d *client.Delivery) error { return u.handle(ctx, loaded, d) }
	consumers.Go(func() {
		if u.polls {
			u.poll(ctx, handle)
			return
		}
		o := client.ConsumeOptions{Concurrency: 4, MaxInFlight: 64, OnSettled: u.noteSettled}
		assert.NoError(u.f, u.c.Consume(ctx, u.queue, "g", handle, o), u.queue)
	})
	u.publish(loaded)
	done := func() bool { return u.settled.Load() >= u.published }
	assert.Eventually(u.f, done, time.Minute, 10*time.Millisecond, u.queue)
}

func (u *renewingUser) publish(loaded context.Context) {
	var futures []*client.Future
	for pace := time.Tick(u.plan.pace); loaded.Err() == nil; <-pace {
		u.published++
		m := client.Message{Body: strconv.AppendInt(nil, u.published, 10), Key: []byte{byte(u.published % 61)}}
		futures = append(futures, u.c.PublishAsync(u.f.ctx, u.queue, m))
	}
	for _, future := range futures {
		p, err := future.Wait(u.f.ctx)
		assert.NoError(u.f, err, u.queue)
		u.slowest = max(u.slowest, p.Elapsed)
	}
}

func (u *renewingUser) poll(ctx context.Context, handle client.Handler) {
	var handlers sync.WaitGroup
	defer handlers.Wait()
	for {
		ds, err := u.c.Receive(ctx, u.queue, "g", client.ReceiveOptions{Max: 64, Lease: time.Hour})
		if ctx.Err() != nil || !assert.NoError(u.f, err) {
			return
		}
		for _, d := range ds {
			handlers.Go(func() {
				var results []client.Settled
				if handle(ctx, d) == nil {
					results, _ = u.c.Ack(ctx, u.queue, "g", d.Receipt)
				} else {
					results, _ = u.c.Reject(ctx, u.queue, "g", "a tenth", d.Receipt)
				}
				u.noteSettled(d, results[0])
			})
		}
	}
}

func (u *renewingUser) handle(ctx, loaded context.Context, d *client.Delivery) error {
	number, _ := strconv.Atoi(string(d.Body))
	u.noteHandled(d, number)
	if until := u.tokens.Load() + u.plan.span; loaded.Err() == nil && u.spanning.CompareAndSwap(false, true) {
		renewed := func() bool { return u.tokens.Load() >= until || loaded.Err() != nil }
		assert.Eventually(u.f, renewed, 5*time.Minute, 20*time.Millisecond)
		_, err := u.c.Extend(ctx, u.queue, "g", u.plan.lease, d.Receipt)
		assert.NoError(u.f, err, "%s: a receipt stays good", u.queue)
		u.spans.Add(1)
		u.spanning.Store(false)
	}
	if number%10 == 0 {
		return &client.Reject{Reason: "a tenth"}
	}
	return nil
}

func (u *renewingUser) noteHandled(d *client.Delivery, number int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	assert.EqualValues(u.f, 1, d.Attempt, u.queue)
	assert.Empty(u.f, u.handled[number], "%s: %d came twice", u.queue, number)
	assert.False(u.f, u.ordered && number < u.last[string(d.Key)], "%s: %d was overtaken", u.queue, number)
	u.handled[number], u.last[string(d.Key)] = d.Receipt, number
}

func (u *renewingUser) noteSettled(d *client.Delivery, s client.Settled) {
	assert.Nil(u.f, s.Err, "%s: the settle of %s", u.queue, d.Body)
	u.mu.Lock()
	defer u.mu.Unlock()
	if number, _ := strconv.Atoi(string(d.Body)); u.handled[number] == d.Receipt {
		u.settled.Add(1)
	} else { // With key order, a message goes back if it overtakes the answer to a reject.
		u.givenBack++
	}
}

// check holds the fleet's own figures against those of the user.
func (u *renewingUser) check() {
	assert.EqualValues(u.f, u.published, len(u.handled), u.queue)
	assert.EventuallyWithT(u.f, func(t *assert.CollectT) {
		groups, err := u.f.c.ListGroups(u.f.ctx, u.queue)
		require.NoError(t, err)
		g, rejected := groups[0], u.published/10
		assert.EqualValues(t, u.published-rejected, g.Acked)
		assert.EqualValues(t, rejected, g.DeadTotal)
		assert.Zero(t, g.Unfinished)
		assert.Zero(t, g.RetriesTotal)
	}, time.Minute, 20*time.Millisecond, u.queue)
	u.f.Logf("%s: %d messages, %d given back, %d tokens, %d slow handlers, slowest publish %s",
		u.queue, u.published, u.givenBack, u.tokens.Load(), u.spans.Load(), u.slowest.Round(time.Millisecond))
}
