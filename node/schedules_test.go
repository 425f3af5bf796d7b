package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

var yearly = client.ScheduleSpec{Cron: "@yearly"}

func testSchedulesOfSeveralPartitions(f *partitionFleet) {
	f.queue("timed", 3, &tierqv1.QueueOptions{Ordering: tierqv1.Ordering_ORDERING_KEY})
	var names []string
	var putting sync.WaitGroup
	for i := range 105 { // more than a page
		name := fmt.Sprintf("s%03d", i)
		names = append(names, name)
		putting.Go(func() { assert.NoError(f, f.c.EnsureSchedule(f.ctx, "timed", name, yearly)) })
	}
	putting.Wait()
	list, err := f.c.ListSchedules(f.ctx, "timed")
	require.NoError(f, err)
	require.Len(f, list, len(names))
	for i, s := range list {
		require.Equal(f, names[i], s.Name)
		require.Equal(f, tierqv1.PartitionOfKey([]byte(s.Name), 3), s.Partition)
	}

	f.ensure("timed", client.GroupSpec{Filter: []string{"type=tick"}})
	tick := client.ScheduleSpec{Every: time.Second, Body: []byte("b"), Headers: ofType("", "tick")[0].Headers}
	require.NoError(f, f.c.EnsureSchedule(f.ctx, "timed", "s007", tick))
	d := f.next("timed", "g")
	require.Equal(f, []any{"s007", "s007", "b", list[7].Partition},
		[]any{string(d.Key), d.Header(tierqv1.ScheduleHeader), string(d.Body), d.Partition})
	require.False(f, d.Published.Before(d.Scheduled()), "never early")

	paused, err := f.c.PauseSchedule(f.ctx, "timed", "s007")
	require.NoError(f, err)
	require.NoError(f, f.c.EnsureSchedule(f.ctx, "timed", "s007", tick))
	paused.Spec.Paused = false
	put, err := f.c.PutSchedule(f.ctx, &tierqv1.PutScheduleRequest{Queue: "timed", Name: "s007", Spec: paused.Spec})
	require.NoError(f, err)
	require.True(f, !put.Changed && put.Schedule.Spec.Paused && put.Schedule.Version == paused.Version,
		"a put that changes nothing writes nothing, and ends no pause")
	ran, err := f.c.RunSchedule(f.ctx, "timed", "s007")
	require.NoError(f, err)
	require.Equal(f, []uint64{paused.LastAddress + 1, uint64(paused.Partition)},
		[]uint64{ran.Address, uint64(ran.Partition)})

	require.NoError(f, f.c.DeleteSchedule(f.ctx, "timed", "s007"))
	f.refused(f.c.DeleteSchedule(f.ctx, "timed", "s007"), code.UnknownSchedule)
	_, err = f.c.RunSchedule(f.ctx, "timed", "s007")
	require.ErrorContains(f, err, "`tierq schedule list timed --tenant ")
	q, err := f.c.DescribeQueue(f.ctx, "timed")
	require.NoError(f, err)
	require.EqualValues(f, 104, q.Schedules)
}

func testRefusedSchedules(f *partitionFleet) {
	f.queue("picky", 1, &tierqv1.QueueOptions{Ordering: tierqv1.Ordering_ORDERING_KEY, MaxBodyBytes: 10})
	own := []client.Header{{Name: tierqv1.ScheduleHeader}}
	for want, spec := range map[string]client.ScheduleSpec{
		"character 3, the hour":                    {Cron: "0 24 * * *"},
		"give exactly one":                         {},
		"use whole seconds":                        {Every: 1500 * time.Millisecond},
		`zone: "CEST"`:                             {Cron: "@daily", Zone: "CEST"},
		"a queue with key order has no priorities": {Cron: "@daily", Priority: 1},
		"this queue allows 10":                     {Cron: "@daily", Body: make([]byte, 11)},
		"at most 8192 are allowed":                 {Cron: "@daily", Body: make([]byte, 8193)},
		"set by the schedule itself":               {Cron: "@daily", Headers: own},
		"use latest, all or none":                  {Cron: "@daily", Missed: 3},
	} {
		require.ErrorContains(f, f.c.EnsureSchedule(f.ctx, "picky", "s", spec), want)
	}
	f.refused(f.c.EnsureSchedule(f.ctx, "picky", "a b", yearly), code.InvalidName)
	f.refused(f.c.EnsureSchedule(f.ctx, "nowhere", "s", yearly), code.UnknownQueue)
	list, err := f.c.ListSchedules(f.ctx, "picky")
	require.NoError(f, err)
	require.Empty(f, list)
}

func TestColdSchedules(t *testing.T) {
	run := coldCases(t)
	run("a cold partition fires", withWitness, coldFires)
	run("restore and quota", withWitness, coldRestoresSchedules)
}

// firedIn returns the scheduled times of a queue's stored messages, which must rise.
func (u coldClient) firedIn(name string) (times []string) {
	res, err := u.c.Browse(u.ctx, &tierqv1.BrowseRequest{Queue: name, Limit: 1000})
	require.NoError(u, err)
	for _, m := range res.Messages {
		times = append(times, string(m.Headers[len(m.Headers)-1].Value))
	}
	require.True(u, slices.IsSorted(times) && len(slices.Compact(slices.Clone(times))) == len(times), "%v", times)
	return times
}

// Nobody calls the partition, and the host that has led it is down at last.
func coldFires(f *faultFleet) {
	u := f.user(testTenant)
	require.NoError(f, u.c.EnsureSchedule(f.ctx, "q", "s", client.ScheduleSpec{Every: 6 * time.Second}))
	lastAddress := func() (last queue.Address) {
		for _, n := range f.full() {
			last = max(last, queue.Address(n.partitionStats(0, f.shard).Last))
		}
		return last
	}
	for _, withoutLeader := range []bool{false, true} {
		f.cools()
		if withoutLeader {
			f.stop(f.indexOf(f.nodes[0].member.Leadership(f.shard).LeaderHost))
		}
		before := lastAddress()
		f.eventually("the next time fires", func() bool { return lastAddress() > before })
	}
	require.GreaterOrEqual(f, len(u.firedIn("q")), 2)
}

func coldRestoresSchedules(f *faultFleet) {
	u := f.user(testTenant)
	u.ensure("saved", client.QueueSpec{}, client.GroupSpec{Filter: []string{"$key=s"}})
	require.NoError(f, u.c.EnsureSchedule(f.ctx, "saved", "s",
		client.ScheduleSpec{Every: time.Second, Missed: client.MissedAll}))
	f.eventually("a time fires", func() bool { return len(u.firedIn("saved")) > 0 })
	dir, _ := f.saveAll("")
	n := len(u.firedIn("saved"))
	f.eventually("times fire after the backup", func() bool { return len(u.firedIn("saved")) > n+1 })
	want := u.firedIn("saved")
	f.restoreAs(dir, "saved", "copy")
	f.eventually("the copy fires what it has missed", func() bool { return len(u.firedIn("copy")) >= len(want) })
	require.Equal(f, want, u.firedIn("copy")[:len(want)])
	groups, err := u.c.ListGroups(f.ctx, "copy")
	require.NoError(f, err)
	require.Equal(f, []string{"$key=s"}, groups[0].Config.Filter.Lines())

	f.atSomeHost("a quota", func(ctx context.Context, n *Node) error {
		return n.PutTenant(api.WithTenant(ctx, ""), api.TenantInfo{Name: testTenant, MaxBytes: 1})
	})
	f.eventually("the tenant's quota refuses the schedule", func() bool {
		s, _ := u.c.LookUpSchedule(f.ctx, "copy", "s")
		return strings.HasPrefix(s.GetRefusal().GetName(), "QUOTA") && s.Refusal.SinceUnixMs != 0
	})
}
