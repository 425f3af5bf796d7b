//go:build linux

package measure

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
)

func ofType(kind any) client.Message {
	headers := []client.Header{{Name: "type", Value: fmt.Append(nil, kind)}}
	return client.Message{Headers: headers, Body: make([]byte, 256)}
}

func wanting(kind any) client.GroupSpec {
	return client.GroupSpec{Filter: []string{fmt.Sprint("type=", kind)}}
}

func TestFiltersRareMatches(t *testing.T) {
	const oneIn = 10_000
	f := newDispatchFleet(t)
	f.create("q", client.QueueSpec{}, client.GroupSpec{}) // This group keeps the backlog.
	f.fill("q", *dispatchBacklog, func(i int) client.Message { return ofType((i + 1) % oneIn) })
	f.AwaitCalm()
	came, began := make(chan uint64, *dispatchBacklog/oneIn), time.Now()
	f.group("q", "rare", wanting(0))
	defer f.consume("q", "rare", 1, func(d *client.Delivery) { came <- d.Address })()
	for i := range cap(came) {
		require.EqualValues(t, (i+1)*oneIn, <-came)
	}
	t.Logf("a new group got its %d of %d messages in %v (target: 10 s)", cap(came), *dispatchBacklog,
		time.Since(began).Round(time.Millisecond))
	waits := make([]time.Duration, 1000)
	for i := range waits {
		began = time.Now()
		sent, err := f.c.Publish(t.Context(), "q", append(slices.Repeat([]client.Message{ofType(1)}, 99), ofType(0))...)
		require.NoError(t, err)
		require.Equal(t, sent[99].Address, <-came)
		waits[i] = time.Since(began)
	}
	slices.Sort(waits)
	t.Logf("a new match behind 99 others, from publish to handler: P50 %v, P99 %v (target: 50 ms)",
		waits[500], waits[990])
}

// One group has no consumer, and its messages are few.
func TestFiltersDisjoint(t *testing.T) {
	const groups, rate, batch, seconds = 20, 10_000, 100, 60
	f := newDispatchFleet(t)
	f.create("q", client.QueueSpec{}, client.GroupSpec{})
	f.group("q", "g", wanting("rare"))
	var got atomic.Int64
	for n := range groups {
		f.group("q", fmt.Sprint("g", n), wanting(n))
		defer f.consume("q", fmt.Sprint("g", n), 4, func(*client.Delivery) { got.Add(1) })()
	}
	messages := []client.Message{ofType("rare")}
	for i := range batch {
		messages = append(messages, ofType(i%groups))
	}
	var publishers sync.WaitGroup
	var next, most atomic.Int64
	began := time.Now()
	for range 16 {
		publishers.Go(func() {
			for n := next.Add(1); n <= seconds*rate/batch; n = next.Add(1) {
				<-time.After(time.Until(began.Add(time.Duration(n) * time.Second * batch / rate)))
				if _, err := f.c.Publish(t.Context(), "q", messages[min(n%100, 1):]...); err != nil {
					t.Error(err)
				}
				if n%25 == 0 {
					most.Store(max(most.Load(), int64(f.Stored("q"))))
				}
			}
		})
	}
	publishers.Wait()
	ended := time.Now()
	require.Eventually(t, func() bool {
		g, err := f.Group("q", "g")
		return err == nil && g.Unfinished == seconds*rate/batch/100
	}, time.Minute, 10*time.Millisecond)
	t.Logf("the group without a consumer showed its true backlog %v after the last publish (target: 2 s)",
		time.Since(ended).Round(time.Millisecond))
	require.Eventually(t, func() bool { return got.Load() == seconds*rate }, time.Minute, 10*time.Millisecond)
	t.Logf("%d filters at %.0f publishes/s: at most %d messages were stored (target: 50,000)", groups,
		seconds*rate/ended.Sub(began).Seconds(), most.Load())
}

func TestSchedulesOverKills(t *testing.T) {
	const times, kills = 600, 20
	f := newDispatchFleet(t)
	f.create("q", client.QueueSpec{}, client.GroupSpec{})
	var fired firedTimes
	stop := f.consume("q", "g", 1, fired.note)
	each := client.ScheduleSpec{Every: time.Second, Missed: client.MissedAll}
	require.NoError(t, f.c.EnsureSchedule(t.Context(), "q", "s", each))
	await := func(n int) {
		require.Eventually(t, func() bool { return fired.count() >= n }, 2*time.Minute, time.Millisecond)
	}
	for kill := range kills {
		await((kill + 1) * times / (kills + 1))
		leader := f.LeaderHost("q")
		// Every other kill aims at the milliseconds in which the next time commits.
		aim := [...]time.Duration{time.Duration(kill) * 200 * time.Microsecond, 500 * time.Millisecond}[kill%2]
		<-time.After(time.Until(time.Now().Truncate(time.Second).Add(time.Second + aim)))
		leader.Kill()
		await(fired.count() + 8)
		leader.Start()
		leader.AwaitReady()
		f.AwaitTwoCopies("q")
	}
	await(times)
	stop()
	t.Logf("over %d kills of the leader, %d seconds in a row were stored, each once", kills, fired.requireEachOnce(t))
}

func TestSchedulesAsleep(t *testing.T) {
	const times = 3
	f := newDispatchFleet(t)
	f.create("q", client.QueueSpec{}, client.GroupSpec{})
	late := make(chan time.Duration, times)
	defer f.consume("q", "g", 1, func(d *client.Delivery) { late <- time.Since(d.Scheduled()) })()
	require.NoError(t, f.c.EnsureSchedule(t.Context(), "q", "s", client.ScheduleSpec{Cron: "* * * * *"}))
	<-late
	for range times {
		require.Eventually(t, func() bool { return f.Sleeping() >= 2 }, time.Minute, 100*time.Millisecond)
		by := <-late
		require.Positive(t, by, "the schedule has fired early")
		t.Logf("a sleeping partition's message came %v after its time (target: 1.5 s)", by.Round(time.Millisecond))
	}
}
