//go:build linux && integration

package fault

import (
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

// The leader, which is also the home, is frozen while a filter changes and a schedule is deleted. The host wakes with
// timers that are overdue and with the former filter, and then leads and serves again.
func TestFaultFrozenWithFiltersAndSchedules(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	const queue, group = "frozen-timers", rig.SQSGroup
	f := rig.NewTenantFleet(t, 2, 1)
	c, ctx := f.Client(client.Options{}), t.Context()
	f.CreateQueue(c, queue, &tierqv1.QueueOptions{Mode: tierqv1.QueueMode_QUEUE_MODE_LOG})
	choose := func(filter ...string) {
		require.NoError(t, c.EnsureGroup(ctx, queue, group, client.GroupSpec{Filter: filter, ReplaceFilter: true}))
	}
	publish := func(body string) {
		for _, key := range []string{"a", "b"} {
			_, err := c.Publish(ctx, queue, client.Message{Key: []byte(key), Body: []byte(key + body)})
			require.NoError(t, err)
		}
	}
	timesOf := func(schedule string) (times []time.Time) {
		list, err := c.Browse(ctx, &tierqv1.BrowseRequest{Queue: queue, Limit: 1000,
			Filter: &tierqv1.Filter{Text: []string{"$key=" + schedule}}})
		require.NoError(t, err)
		for _, m := range list.Messages {
			ms, err := strconv.ParseInt(string(m.Headers[len(m.Headers)-1].Value), 10, 64)
			require.NoError(t, err)
			times = append(times, time.UnixMilli(ms))
		}
		return times
	}
	goesOn := func() {
		from := time.Now().Add(time.Second)
		rig.Eventually(t, rig.ReadyWithin, "the schedule fires", rig.Sparingly(func() error {
			if times := timesOf("kept"); len(times) == 0 || times[len(times)-1].Before(from) {
				return rig.ErrNotYet
			}
			return nil
		}))
	}
	choose("$key=a")
	for _, name := range []string{"kept", "deleted"} {
		each := client.ScheduleSpec{Every: time.Second, Missed: client.MissedAll}
		require.NoError(t, c.EnsureSchedule(ctx, queue, name, each))
	}
	old := f.LeaderHost(queue)
	f.MoveLeaderAndHome(c, queue, old, old)
	publish(" before")
	goesOn()

	old.Pause()
	c = f.Client(client.Options{Addrs: []string{f.Other(old).API}})
	goesOn()
	choose("$key=b")
	require.NoError(t, c.DeleteSchedule(ctx, queue, "deleted"))
	deleted := timesOf("deleted")
	publish(" frozen")
	goesOn()

	old.Resume()
	f.MoveLeaderAndHome(c, queue, old, old)
	publish(" after")
	goesOn()
	require.Equal(t, deleted, timesOf("deleted"), "nothing fires after a delete")
	kept := timesOf("kept")
	for i, at := range kept {
		require.Equal(t, kept[0].Add(time.Duration(i)*time.Second), at, "each time is stored once")
	}
	var got []string
	for len(got) < 3 {
		ds, err := c.Receive(ctx, queue, group, client.ReceiveOptions{Max: 10, Wait: 20 * time.Second})
		require.NoError(t, err)
		require.NotEmpty(t, ds, "after %q", got)
		for _, d := range ds {
			got = append(got, string(d.Body))
		}
	}
	require.Equal(t, []string{"a before", "b frozen", "b after"}, got)
	_, err := c.PauseSchedule(ctx, queue, "kept")
	require.NoError(t, err)
	f.AwaitConverged(queue)
}
