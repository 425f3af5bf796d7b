package nodetest

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/timetable"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/jobs"
)

// toHalfPast moves the clock so that no hour begins during a test.
func (r rig) toHalfPast() {
	r.Advance(r.Now().Truncate(time.Hour).Add(90 * time.Minute).Sub(r.Now()))
}

func (r rig) schedule(name string) *tierqv1.Schedule {
	s, err := r.Client.LookUpSchedule(r.t.Context(), "q", name)
	require.NoError(r.t, err)
	return s
}

// findings returns the details of a check, as the console and the doctor have them.
func (r rig) findings(check string) (details string) {
	o, err := r.Client.Overview(r.t.Context(), &tierqv1.OverviewRequest{})
	require.NoError(r.t, err)
	for _, g := range o.Findings {
		if g.Check == check {
			details += g.Examples[0].Detail
		}
	}
	return details
}

func (r rig) awaitFinding(check, want string) {
	require.EventuallyWithT(r.t, func(c *assert.CollectT) {
		if want == "" {
			assert.Empty(c, r.findings(check))
		} else {
			assert.Contains(c, r.findings(check), want)
		}
	}, time.Minute, 20*time.Millisecond)
}

func TestMissedTimesFollowTheirPolicy(t *testing.T) {
	fleettest.Run(t, testMissedTimesFollowTheirPolicy)
}

func testMissedTimesFollowTheirPolicy(t *testing.T) {
	r := newRig(t, New, client.QueueSpec{}, client.GroupSpec{})
	r.toHalfPast()
	specs := map[string]client.ScheduleSpec{
		"latest": {}, "all": {Missed: client.MissedAll}, "none": {Missed: client.MissedNone},
		"pending": {Missed: client.MissedAll, SkipIfPending: true}, "paused": {Missed: client.MissedAll},
	}
	for name, spec := range specs {
		spec.Cron = "@hourly"
		require.NoError(t, r.Client.EnsureSchedule(t.Context(), "q", name, spec))
	}
	_, err := r.Client.PauseSchedule(t.Context(), "q", "paused")
	require.NoError(t, err)
	counts := func() (text string) {
		for _, name := range []string{"latest", "all", "none", "pending", "paused"} {
			text += fmt.Sprintf("%d/%d ", r.schedule(name).Fired, r.schedule(name).Skipped)
		}
		return text
	}
	r.Advance(3 * time.Hour)
	require.Equal(t, "1/0 3/0 0/0 1/2 0/0 ", counts())
	require.EqualValues(t, r.Now().Truncate(time.Hour).UnixMilli(), r.schedule("latest").LastUnixMs)
	require.Equal(t, r.schedule("latest").LastUnixMs, r.schedule("pending").LastUnixMs, "the newest time is published")

	_, err = r.Client.ResumeSchedule(t.Context(), "q", "paused")
	require.NoError(t, err)
	r.Advance(30*time.Minute + time.Second)
	require.Equal(t, "2/0 4/0 1/0 1/3 1/0 ", counts(), "a resume counts from now")
	r.Advance(100*day + 30*time.Minute)
	require.Equal(t, "3/0 1004/0 1/0 1/1003 1001/0 ", counts())
}

func TestScheduledJobsSurviveEachHost(t *testing.T) {
	fleettest.Run(t, testScheduledJobsSurviveEachHost)
}

func testScheduledJobsSurviveEachHost(t *testing.T) {
	const report jobs.Kind[string] = "report"
	r := newRig(t, NewFleet, client.QueueSpec{}, client.GroupSpec{Filter: jobs.Filter(string(report))})
	r.toHalfPast()
	q := jobs.Queue{Client: r.Client, Name: "q"}
	require.NoError(t, report.Schedule(t.Context(), q, "hourly", "sales", client.ScheduleSpec{Cron: "@hourly"}))
	_, err := jobs.Kind[int]("another").Enqueue(t.Context(), q, 1)
	require.NoError(t, err)
	got := make(chan time.Time, 10)
	worker := jobs.Worker{Queue: "q", Group: "g", Routes: []jobs.Route{
		report.Handle(func(_ context.Context, j jobs.Job[string]) error {
			assert.Equal(t, "sales", j.Payload)
			got <- j.Scheduled()
			return nil
		}),
	}}
	r.Go(func(ctx context.Context) error { return worker.Run(ctx, r.Client) })
	for host := range uint64(2) {
		r.Kill(host + 1)
		r.Advance(time.Hour)
		r.WaitIdle("q", "g")
		require.Len(t, got, 1)
		require.True(t, (<-got).Equal(r.Now().Truncate(time.Hour)))
		r.Start(host + 1)
	}
}

func TestAFullQueueHoldsAScheduleUp(t *testing.T) {
	fleettest.Run(t, testAFullQueueHoldsAScheduleUp)
}

func testAFullQueueHoldsAScheduleUp(t *testing.T) {
	r := newRig(t, New, client.QueueSpec{MaxMessages: 1}, client.GroupSpec{})
	r.toHalfPast()
	r.publish(client.Message{})
	require.NoError(t, r.Client.EnsureSchedule(t.Context(), "q", "s", client.ScheduleSpec{Cron: "@hourly"}))
	r.Advance(time.Hour)
	require.Equal(t, "QUEUE_FULL", r.schedule("s").Refusal.GetName())
	r.Advance(time.Minute)
	r.awaitFinding("schedules", "schedule s has been refused for 1m")

	_, err := r.Client.PurgeQueue(t.Context(), &tierqv1.PurgeQueueRequest{Queue: "q", All: true})
	require.NoError(t, err)
	r.awaitFinding("schedules", "")
	s := r.schedule("s")
	require.True(t, s.Fired == 1 && s.Refusal.Name == "QUEUE_FULL" && s.Refusal.SinceUnixMs == 0, "%v", s)
}

func TestAResumeMendsAWrongClock(t *testing.T) { fleettest.Run(t, testAResumeMendsAWrongClock) }

func testAResumeMendsAWrongClock(t *testing.T) {
	r := newRig(t, New, client.QueueSpec{}, client.GroupSpec{})
	r.toHalfPast()
	require.NoError(t, r.Client.EnsureSchedule(t.Context(), "q", "s", client.ScheduleSpec{Cron: "@hourly"}))
	r.Advance(10 * day)
	r.Stop(1)
	r.ahead.Add(-int64(10 * day))
	r.Start(1)
	r.awaitFinding("schedules", "run `tierq schedule resume q s`")
	require.True(t, r.schedule("s").Ahead)

	s, err := r.Client.ResumeSchedule(t.Context(), "q", "s")
	require.NoError(t, err)
	require.EqualValues(t, r.Now().Truncate(time.Hour).Add(time.Hour).UnixMilli(), s.NextUnixMs[0])
	r.awaitFinding("schedules", "")
	r.Advance(time.Hour)
	require.EqualValues(t, 2, r.schedule("s").Fired)
}

func TestTheDoctorWarnsOfUnmatchedMessages(t *testing.T) {
	fleettest.Run(t, testTheDoctorWarnsOfUnmatchedMessages)
}

func testTheDoctorWarnsOfUnmatchedMessages(t *testing.T) {
	r := newRig(t, New, client.QueueSpec{}, client.GroupSpec{Filter: []string{"$key=a"}})
	r.publish(client.Message{Key: []byte("A")})
	r.WaitIdle("q", "g")
	r.Advance(23 * time.Hour)
	r.awaitFinding("unmatched", "tierq message recover q --group g --all")
	r.Advance(time.Hour + time.Minute)
	r.awaitFinding("unmatched", "1 messages were removed")
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		q, err := r.Client.DescribeQueue(t.Context(), "q")
		require.NoError(c, err)
		assert.Equal(c, []uint64{0, 1}, []uint64{q.Messages, q.Unmatched})
	}, time.Minute, 20*time.Millisecond)
	r.Advance(time.Hour)
	r.awaitFinding("unmatched", "")
}

func TestAScheduleWaitsForAManualAndAReturnedRun(t *testing.T) {
	fleettest.Run(t, testAScheduleWaitsForAManualAndAReturnedRun)
}

func testAScheduleWaitsForAManualAndAReturnedRun(t *testing.T) {
	r, ctx := rig{New(t), t}, t.Context()
	require.NoError(t, r.Client.EnsureQueue(ctx, "dead", client.QueueSpec{}))
	require.NoError(t, r.Client.EnsureQueue(ctx, "q", client.QueueSpec{Partitions: 3}))
	require.NoError(t, r.Client.EnsureGroup(ctx, "q", "g", client.GroupSpec{DeadLetterQueue: "dead"}))
	r.toHalfPast()
	spec := client.ScheduleSpec{Cron: "@hourly", SkipIfPending: true}
	require.NoError(t, r.Client.EnsureSchedule(ctx, "q", "s", spec))
	_, err := r.Client.RunSchedule(ctx, "q", "s")
	require.NoError(t, err)
	r.Advance(time.Hour)
	require.EqualValues(t, 1, r.schedule("s").Skipped)

	_, err = r.Client.Reject(ctx, "q", "g", "bad", r.awaitMessage().Receipt)
	require.NoError(t, err)
	require.Eventually(t, func() bool { return r.group().Exported == 1 }, patience, 20*time.Millisecond)
	_, err = r.Client.StartRedrive(ctx,
		&tierqv1.StartRedriveRequest{Queue: "q", Group: "g", Letters: &tierqv1.LetterSelection{}})
	require.NoError(t, err)
	require.Eventually(t, func() bool { return r.group().Unfinished == 1 }, patience, 20*time.Millisecond)
	for range 2 {
		require.Nil(t, r.schedule("s").Skipping)
		r.Advance(time.Hour)
	}
	require.Zero(t, r.schedule("s").Fired)
	r.awaitFinding("schedules", "schedule s has skipped 3 runs in a row, because group g has not finished message 2")

	_, err = r.Client.Ack(ctx, "q", "g", r.awaitMessage().Receipt)
	require.NoError(t, err)
	r.awaitFinding("schedules", "")
	r.Advance(time.Hour)
	require.EqualValues(t, 1, r.schedule("s").Fired)
}

func TestTheDoctorWarnsOfOldTimeZones(t *testing.T) {
	fleettest.Run(t, testTheDoctorWarnsOfOldTimeZones)
}

func testTheDoctorWarnsOfOldTimeZones(t *testing.T) {
	r := newRig(t, New, client.QueueSpec{}, client.GroupSpec{})
	for !timetable.Zones().IsOld(r.Now()) {
		r.Advance(365 * day)
	}
	spec := client.ScheduleSpec{Cron: "@daily", Zone: "Asia/Tokyo"}
	require.NoError(t, r.Client.EnsureSchedule(t.Context(), "q", "s", spec))
	r.awaitFinding("schedules", "version "+timetable.Zones().Version+", is more than a year old")
	require.NoError(t, r.Client.EnsureSchedule(t.Context(), "q", "s", client.ScheduleSpec{Cron: "@daily"}))
	r.awaitFinding("schedules", "")
}
