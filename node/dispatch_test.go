package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// Limits, holds and priorities through the fronts, in a tenant.
func TestDispatch(t *testing.T) { fleettest.Run(t, testDispatch) }

func testDispatch(t *testing.T) {
	d, ctx := devFleet(t)
	ctx = inTenant(t, ctx, d.Nodes)
	for name, run := range map[string]func(*partitionFleet){
		"only a call that names limits changes them": testLimitsOutliveOlderPrograms,
		"a forwarded poll wastes no token":           testForwardedPollsKeepTheRate,
		"a handler holds its key":                    testHandlerHoldsItsKey,
		"a hold that the group cannot keep":          testRefusedHoldStillDelays,
		"dead letters keep their priority":           testDeadLettersKeepTheirPriority,
		"plain HTTP":                                 testPlainDispatch,
	} {
		t.Run(name, func(t *testing.T) {
			f := &partitionFleet{T: t, d: d, ctx: ctx}
			f.c = f.client(client.Options{})
			run(f)
		})
	}
}

var hourly = client.Rate{Count: 1, Period: time.Hour}

func (f *partitionFleet) ensure(queue string, g client.GroupSpec) {
	err := f.c.EnsureGroup(f.ctx, queue, "g", g)
	require.NoError(f, err)
}

func (f *partitionFleet) verdict(queue string, address uint64, key string) string {
	x, err := f.c.ExplainGroup(f.ctx, &tierqv1.ExplainGroupRequest{
		Queue: queue, Group: "g", Address: address, Key: []byte(key)})
	require.NoError(f, err)
	return x.Verdict
}

func (f *partitionFleet) next(queue, group string) *client.Delivery {
	for {
		ds, err := f.c.Receive(f.ctx, queue, group, client.ReceiveOptions{})
		if require.NoError(f, err); len(ds) > 0 {
			return ds[0]
		}
	}
}

func testLimitsOutliveOlderPrograms(f *partitionFleet) {
	f.queue("kept", 2, nil)
	f.ensure("kept", client.GroupSpec{Rate: hourly})
	f.ensure("kept", client.GroupSpec{MaxInFlightPerKey: 3})
	everywhere := func(partitions int, rate string, perKey uint32) *tierqv1.Group {
		g := f.onlyGroup("kept", partitions)
		for _, part := range g.Partitions {
			require.Equal(f, rate, part.Config.Limits.GetRate().Text())
			require.Equal(f, perKey, part.Config.Limits.GetMaxInFlightPerKey())
		}
		return g
	}
	g := everywhere(2, "1/1h", 3)
	for range 2 { // The second call is a repeat.
		_, err := f.c.ConfigureGroup(f.ctx, "kept", "g", &tierqv1.GroupConfig{MaxAttempts: 9}, g.ConfigVersion)
		require.NoError(f, err)
	}
	_, err := f.c.CreateGroup(f.ctx, &tierqv1.CreateGroupRequest{Queue: "kept", Name: "g"})
	require.NoError(f, err)
	_, err = f.c.PauseGroup(f.ctx, "kept", "g")
	require.NoError(f, err)
	err = f.c.EnsureQueue(f.ctx, "kept", client.QueueSpec{Partitions: 3})
	require.NoError(f, err)
	f.grown("kept", 3)
	g = everywhere(3, "1/1h", 3)

	broken := &tierqv1.GroupConfig{Limits: &tierqv1.Limits{RatePerKey: &tierqv1.Rate{Count: 5}}}
	_, err = f.c.ConfigureGroup(f.ctx, "kept", "g", broken, g.ConfigVersion)
	require.ErrorContains(f, err, "RatePerKey.PeriodMs 0 is not in [1, 86400000]")
	_, err = f.c.ConfigureGroup(f.ctx, "kept", "g", &tierqv1.GroupConfig{Limits: &tierqv1.Limits{}}, g.ConfigVersion)
	require.NoError(f, err)
	everywhere(3, "none", 0)
}

// Four partitions share four tokens. Polls of one message meet all partitions at once, and give three messages back.
func testForwardedPollsKeepTheRate(f *partitionFleet) {
	f.queue("paced", 4, nil)
	f.ensure("paced", client.GroupSpec{Rate: client.Rate{Count: 1, Period: time.Hour, Burst: 4}, Lease: time.Hour})
	poll := func(wait uint32) []*tierqv1.Message {
		res, err := f.groupsAt(1).Receive(f.ctx, connect.NewRequest(&tierqv1.ReceiveRequest{
			Queue: "paced", Group: "g", Forward: true, WaitMs: &wait}))
		assert.NoError(f, err, "a throttled receive ends empty")
		return res.Msg.GetMessages()
	}
	var polling sync.WaitGroup
	polling.Go(func() {
		for got := 0; got < 4 && f.ctx.Err() == nil; {
			got += len(poll(5000))
		}
	})
	for range 2 {
		f.publishToEach("paced", 4)
	}
	polling.Wait()
	require.Empty(f, poll(100))
	require.EventuallyWithT(f, func(c *assert.CollectT) {
		assert.EqualValues(c, 4, f.onlyGroup("paced", 4).Account.GetThrottled())
	}, time.Minute, 10*time.Millisecond)
	require.Equal(f, "rate-limit", f.verdict("paced", 0, ""))
}

func (f *partitionFleet) consumeUntil(c *client.Client, queue string, settled int, h client.Handler) {
	ctx, stop := context.WithCancel(f.ctx)
	defer stop()
	var mu sync.Mutex
	err := c.Consume(ctx, queue, "g", h, client.ConsumeOptions{MaxInFlight: 100,
		OnSettled: func(_ *client.Delivery, s client.Settled) {
			assert.Nil(f, s.Err)
			mu.Lock()
			defer mu.Unlock()
			if settled--; settled == 0 {
				stop()
			}
		}})
	require.NoError(f, errors.Join(f.ctx.Err(), err))
}

// The consumer has fetched all messages ahead when its handler is told to slow down.
func testHandlerHoldsItsKey(f *partitionFleet) {
	f.queue("held", 1, nil)
	_, err := f.c.CreateGroup(f.ctx, &tierqv1.CreateGroupRequest{
		Queue: "held", Name: "g", HomeHost: 2, Config: &tierqv1.GroupConfig{Fair: true, MaxAttempts: 1}})
	require.NoError(f, err)
	a, b := client.Message{Key: []byte("a")}, client.Message{Key: []byte("b")}
	_, err = f.c.Publish(f.ctx, "held", a, a, b, a)
	require.NoError(f, err)
	var keys string
	f.consumeUntil(f.onlyHostOne(true), "held", 4, func(_ context.Context, d *client.Delivery) error {
		if keys += string(d.Key); string(d.Key) == "a" {
			return fmt.Errorf("429: %w", &client.Hold{Delay: 24 * time.Hour, Scope: client.ScopeKey})
		}
		return nil
	})
	require.Equal(f, "ab", keys)
	require.Equal(f, []string{"retrying", "held", "held"},
		[]string{f.verdict("held", 1, ""), f.verdict("held", 4, ""), f.verdict("held", 0, "a")})
	g := f.onlyGroup("held", 0)
	require.Zero(f, g.RetriesTotal+g.DeadTotal)
	home := &partitionFleet{d: &Dev{Nodes: f.d.Nodes[1:]}}
	require.Positive(f, home.counted("tierq_holds_total", "key"))
}

func testRefusedHoldStillDelays(f *partitionFleet) {
	f.queue("unfair", 1, nil)
	f.ensure("unfair", client.GroupSpec{})
	_, err := f.c.Publish(f.ctx, "unfair", client.Message{Key: []byte("a")})
	require.NoError(f, err)
	f.consumeUntil(f.c, "unfair", 1, func(context.Context, *client.Delivery) error {
		return &client.Hold{Delay: time.Hour, Scope: client.ScopeKey}
	})
	require.Equal(f, "retrying", f.verdict("unfair", 1, ""))
}

func testDeadLettersKeepTheirPriority(f *partitionFleet) {
	f.queue("ranked", 1, nil)
	f.queue("letters", 1, nil)
	f.queue("ordered-letters", 1, &tierqv1.QueueOptions{Ordering: tierqv1.Ordering_ORDERING_KEY})
	for _, to := range []string{"letters", "ordered-letters"} {
		err := f.c.EnsureGroup(f.ctx, "ranked", to, client.GroupSpec{DeadLetterQueue: to})
		require.NoError(f, err)
	}
	_, err := f.c.Publish(f.ctx, "ranked", client.Message{}, client.Message{Priority: 6})
	require.NoError(f, err)
	for to, want := range map[string]uint8{"letters": 6, "ordered-letters": 0} {
		d := f.next("ranked", to)
		require.EqualValues(f, 6, d.Priority)
		_, err = f.c.Reject(f.ctx, "ranked", to, "no", d.Receipt)
		require.NoError(f, err)
		require.Equal(f, want, f.next(to, "").Priority)
	}
	sent, _ := f.c.Publish(f.ctx, "ordered-letters", client.Message{}, client.Message{Priority: 1}, client.Message{})
	require.Equal(f, []bool{false, true, false}, []bool{sent[0].Err != nil, sent[1].Err != nil, sent[2].Err != nil})
	f.refused(sent[1].Err, code.InvalidArgument)
}

func testPlainDispatch(f *partitionFleet) {
	f.queue("http", 1, nil)
	f.ensure("http", client.GroupSpec{})
	call := func(path string, status int) plainAnswer {
		a := f.plain(0, "http/"+path, "", "Tierq-Tenant", testTenant)
		require.Equal(f, status, a.status, "%s: %+v", path, a)
		return a
	}
	call("messages", http.StatusOK)
	call("messages?priority=7", http.StatusOK)
	call("messages?priority=10", http.StatusBadRequest)
	require.Equal(f, "outranked", f.verdict("http", 1, ""))
	got := call("receive?group=g&wait=20s", http.StatusOK).Messages[0]
	require.EqualValues(f, 7, got.Priority)
	call("release?group=g&hold=all&delay=1s&receipt="+got.Receipt, http.StatusBadRequest)
	call("release?group=g&delay=1h&hold=group&receipt="+got.Receipt, http.StatusOK)
	require.Empty(f, call("receive?group=g&wait=50ms", http.StatusOK).Messages)
	require.Equal(f, "held", f.verdict("http", 1, ""))
}

func testSQSDispatch(s sqsClient) {
	queue, letters := s.create("ranked", nil), s.create("ranked-letters", nil)
	s.configure(queue, redriveTo("ranked-letters", 1))
	for _, priority := range []string{"high", "3", "10", "8"} {
		attribute := members{"tierq-priority": members{"DataType": "String", "StringValue": priority}}
		s.send(queue, priority, "MessageAttributes", attribute)
	}
	inOrder := []string{"8", "3", "high", "10"}
	got := s.receive(queue, 4)
	require.Equal(s, inOrder, bodiesOf(got))
	for _, m := range slices.Backward(got) {
		s.hide(queue, m, 0)
	}
	require.Empty(s, s.poll(queue))
	s.counts(letters, 4, 0, 0)

	s.editGroup("ranked", func(g *tierqv1.GroupConfig) {
		g.Limits = &tierqv1.Limits{Rate: &tierqv1.Rate{Count: 1, PeriodMs: 3_600_000}}
	})
	s.configure(queue, members{"VisibilityTimeout": "600"})
	s.call("StartMessageMoveTask", "", members{"SourceArn": s.attribute(letters, "QueueArn")})
	s.counts(queue, 4, 0, 0)
	require.Equal(s, inOrder[:1], bodiesOf(s.receive(queue, 1, "MaxNumberOfMessages", 10)))
	require.Empty(s, s.poll(queue))
}
