package nodetest

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func TestDelay(t *testing.T) { fleettest.Run(t, testDelay) }

func testDelay(t *testing.T) {
	r := newRig(t, New, client.QueueSpec{MaxDelay: 31 * day, StrictSequence: true}, client.GroupSpec{})
	for _, m := range []client.Message{{Delay: time.Hour}, {Delay: 30 * day}, {}} {
		wait := m.Delay
		if wait == 0 {
			wait, m.Due = day, r.Now().Add(day)
		}
		r.publish(m) // by a producer that the queue has forgotten meanwhile
		r.Advance(wait - 10*time.Minute)
		require.Empty(t, r.receive(1))
		r.Advance(10 * time.Minute)
		got := r.receive(1)
		require.Len(t, got, 1)
		_, err := r.Client.Ack(t.Context(), "q", "g", got[0].Receipt)
		require.NoError(t, err)
	}
}

func TestLongPollIsServed(t *testing.T) { fleettest.Run(t, testLongPollIsServed) }

func testLongPollIsServed(t *testing.T) {
	r := newRig(t, New, client.QueueSpec{}, client.GroupSpec{})
	r.publish(client.Message{Delay: time.Hour})
	got := make(chan []*client.Delivery, 1)
	r.Go(func(ctx context.Context) error {
		ds, err := r.Client.Receive(ctx, "q", "g", client.ReceiveOptions{Wait: 20 * time.Second})
		got <- ds
		return err
	})
	r.awaitWaiter()
	r.Advance(2 * time.Hour)
	ds := <-got
	require.Len(t, ds, 1)
	require.EqualValues(t, 1, ds[0].Attempt, "the lease begins at the end of the step")
}

func TestLeaseAndItsBackoff(t *testing.T) { fleettest.Run(t, testLeaseAndItsBackoff) }

func testLeaseAndItsBackoff(t *testing.T) {
	r := newRig(t, New, client.QueueSpec{},
		client.GroupSpec{Lease: time.Hour, Delays: []time.Duration{time.Hour}, MaxAttempts: 3})
	r.publish(client.Message{})
	require.Len(t, r.receive(1), 1)
	r.Advance(50 * time.Minute)
	require.EqualValues(t, 1, r.group().InFlight)
	r.Advance(50 * time.Minute)
	require.Zero(t, r.group().InFlight)
	require.Empty(t, r.receive(1))
	r.Advance(40 * time.Minute)
	require.EqualValues(t, 2, r.receive(1)[0].Attempt, "the backoff counts from the lease's end")
	r.Advance(3 * time.Hour)
	require.EqualValues(t, 3, r.receive(1)[0].Attempt, "one step covers a lease and its backoff")
	r.Advance(time.Hour)
	require.EqualValues(t, 1, r.group().Dead)
}

func TestRunningHandlerLosesItsLease(t *testing.T) {
	fleettest.Run(t, testRunningHandlerLosesItsLease)
}

func testRunningHandlerLosesItsLease(t *testing.T) {
	r := newRig(t, New, client.QueueSpec{}, client.GroupSpec{Lease: time.Hour, MaxAttempts: 1})
	runs, finish := make(chan struct{}), make(chan struct{})
	stop := r.consume(func(context.Context, *client.Delivery) error {
		close(runs)
		<-finish
		return nil
	})
	r.publish(client.Message{})
	<-runs
	r.Advance(time.Hour)
	dead, _, err := r.Client.ListDeadLetters(t.Context(), "q", "g", 0, 10)
	close(finish)
	stop()
	require.NoError(t, err)
	require.Len(t, dead, 1)
	require.Equal(t, "lease ran out", dead[0].Reason)
	require.Zero(t, r.group().GetDead(), "the late success counts")
}

func TestRetriesUpToTheDeadLetterQueue(t *testing.T) {
	fleettest.Run(t, testRetriesUpToTheDeadLetterQueue)
}

func testRetriesUpToTheDeadLetterQueue(t *testing.T) {
	r := newRig(t, New, client.QueueSpec{Partitions: 3}, client.GroupSpec{MaxAttempts: 3, Backoff: time.Hour})
	require.NoError(t, r.Client.EnsureQueue(t.Context(), "dead", client.QueueSpec{}))
	require.NoError(t, r.Client.EnsureGroup(t.Context(), "q", "g", client.GroupSpec{DeadLetterQueue: "dead"}))
	var runs atomic.Int64
	r.consume(func(context.Context, *client.Delivery) error {
		runs.Add(1)
		return errors.New("no")
	})
	r.spread(3, client.Message{})
	for attempt := 1; attempt <= 3; attempt++ {
		if attempt > 1 {
			r.Advance(12 * time.Hour)
		}
		r.WaitIdle("q", "g")
		require.EqualValues(t, 3*attempt, runs.Load())
	}
	require.EqualValues(t, 3, r.group().Exported)
}

func TestWaitIdleCoversRedrivesAndFollowUps(t *testing.T) {
	fleettest.Run(t, testWaitIdleCoversRedrivesAndFollowUps)
}

func testWaitIdleCoversRedrivesAndFollowUps(t *testing.T) {
	r := newRig(t, New, client.QueueSpec{Partitions: 2}, client.GroupSpec{})
	var runs atomic.Int64
	r.consume(func(ctx context.Context, d *client.Delivery) error {
		switch n := runs.Add(1); {
		case n < 3:
			return &client.Reject{Reason: "not yet"}
		case n < 10:
			other := uint32(n % 2)
			_, err := r.Client.PublishWith(ctx, "q", client.PublishOptions{Partition: &other}, client.Message{})
			return err
		}
		return nil
	})
	r.spread(1, client.Message{})
	for _, want := range []int64{1, 2} {
		r.WaitIdle("q", "g")
		require.Equal(t, want, runs.Load())
		_, err := r.Client.RedriveSelected(t.Context(), &tierqv1.RedriveDeadLettersRequest{Queue: "q", Group: "g"})
		require.NoError(t, err)
	}
	r.WaitIdle("q", "g")
	require.EqualValues(t, 10, runs.Load())
}

func TestTimeToLiveAndDedupWindow(t *testing.T) { fleettest.Run(t, testTimeToLiveAndDedupWindow) }

func testTimeToLiveAndDedupWindow(t *testing.T) {
	r := newRig(t, New, client.QueueSpec{DedupWindow: 5 * time.Hour, MaxMessages: 1}, client.GroupSpec{})
	m := client.Message{DedupID: []byte("a"), TTL: 3 * day}
	require.False(t, r.publish(m).Duplicate)
	r.Advance(4 * time.Hour)
	require.True(t, r.publish(m).Duplicate)
	require.Zero(t, r.group().Expired)
	r.Advance(3 * day)
	require.EqualValues(t, 1, r.group().Expired)
	require.Empty(t, r.receive(1))
	require.False(t, r.publish(m).Duplicate, "the id is forgotten, and the queue has room again")
}

func TestSecondTenant(t *testing.T) { fleettest.Run(t, testSecondTenant) }

func testSecondTenant(t *testing.T) {
	r := newRig(t, New, client.QueueSpec{}, client.GroupSpec{})
	require.NoError(t, r.Client.PutTenant(t.Context(), &tierqv1.Tenant{Name: "other"}))
	c, err := client.New(client.Options{Addrs: r.Addrs, Tenant: "other"})
	require.NoError(t, err)
	defer c.Close(t.Context())
	require.NoError(t, c.EnsureQueue(t.Context(), "q", client.QueueSpec{}))
	require.NoError(t, c.EnsureGroup(t.Context(), "q", "g", client.GroupSpec{}))
	_, err = c.Publish(t.Context(), "q", client.Message{TTL: day})
	require.NoError(t, err)
	r.Advance(2 * day)
	groups, err := c.ListGroups(t.Context(), "q")
	require.NoError(t, err)
	require.EqualValues(t, 1, groups[0].Expired)
}

func TestClockOutlivesARestart(t *testing.T) { fleettest.Run(t, testClockOutlivesARestart) }

func testClockOutlivesARestart(t *testing.T) {
	r := newRig(t, New, client.QueueSpec{}, client.GroupSpec{Lease: time.Hour})
	r.Advance(30 * day)
	r.publish(client.Message{Body: []byte("held")})
	require.Len(t, r.receive(1), 1)
	r.publish(client.Message{Body: []byte("delayed"), Delay: 3 * time.Hour})
	r.Advance(time.Minute) // records the lease
	r.Kill(1)
	r.Advance(time.Minute)
	r.Start(1)
	r.Advance(2 * time.Hour)
	got := r.receive(1)
	require.Len(t, got, 1)
	require.Equal(t, "held", string(got[0].Body))
	require.EqualValues(t, 2, got[0].Attempt)
	_, err := r.Client.Ack(t.Context(), "q", "g", got[0].Receipt)
	require.NoError(t, err)
	r.Advance(time.Hour)
	require.Equal(t, "delayed", string(r.receive(1)[0].Body))
}

func TestClockOfAFleet(t *testing.T) { fleettest.Run(t, testClockOfAFleet) }

func testClockOfAFleet(t *testing.T) {
	const partitions = 4
	r := newRig(t, NewFleet, client.QueueSpec{Partitions: partitions}, client.GroupSpec{})
	var runs atomic.Int64
	r.consume(func(context.Context, *client.Delivery) error {
		runs.Add(1)
		return nil
	})
	for _, change := range []func(){
		func() {}, func() { r.Kill(1) }, func() { r.Start(1); r.Stop(2) }, func() { r.Start(2); r.Kill(3) },
		func() { r.Start(3) },
	} {
		r.spread(partitions, client.Message{Delay: 2 * day})
		change()
		r.Advance(day)
		r.WaitIdle("q", "g")
		require.Zero(t, runs.Load())
		r.Advance(day)
		r.WaitIdle("q", "g")
		require.EqualValues(t, partitions, runs.Swap(0))
	}
	hosts, err := r.Client.ListHosts(t.Context())
	require.NoError(t, err)
	for _, h := range hosts.Hosts {
		require.False(t, h.ClockRefused, "host %d", h.Id)
	}
}
