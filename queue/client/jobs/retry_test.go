package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/internal/outcome"
	"github.com/tierq/tierq/queue/client/jobs"
)

func busy(context.Context, jobs.Job[string]) error { return errors.New("busy") }

// awaitPause waits for the failure of an attempt, and returns the job's backoff in whole minutes.
func (r *rig) awaitPause(id string, attempt uint32) (pause time.Duration) {
	r.t.Helper()
	require.EventuallyWithT(r.t, func(t *assert.CollectT) {
		job := r.job(id)
		require.Len(t, job.History, int(attempt))
		ms := job.Groups[0].NotBeforeUnixMs - job.History[attempt-1].StartedUnixMs
		pause = (time.Duration(ms) * time.Millisecond).Round(time.Minute)
	}, time.Minute, 5*time.Millisecond, id)
	return pause
}

func TestAKindHasItsOwnBackoff(t *testing.T) { fleettest.Run(t, testAKindHasItsOwnBackoff) }

func testAKindHasItsOwnBackoff(t *testing.T) {
	const m = time.Minute
	r := newRig(t, client.QueueSpec{}, client.GroupSpec{Delays: []time.Duration{9 * m}, Jitter: 0.001})
	route := func(kind jobs.Kind[string], h func(context.Context, jobs.Job[string]) error) jobs.Route {
		r.enqueue(kind, "", string(kind))
		return kind.Handle(h)
	}
	r.start(jobs.Worker{Routes: []jobs.Route{
		route("list", busy).WithBackoff(m, 2*m),
		route("func", busy).WithBackoffFunc(func(attempt int) time.Duration { return time.Duration(attempt) * 2 * m }),
		route("panics", busy).WithBackoffFunc(func(int) time.Duration { panic("no table") }),
		route("explicit", func(context.Context, jobs.Job[string]) error {
			return &client.NackAfter{Delay: 5 * m, Err: errors.New("later")}
		}).WithBackoff(m),
		route("slow", func(ctx context.Context, _ jobs.Job[string]) error {
			<-ctx.Done()
			return ctx.Err()
		}).WithTimeout(time.Millisecond).WithBackoff(3 * m),
		route("none", busy),
	}})
	for attempt, pauses := range [][]time.Duration{{1, 2, 9, 5, 3, 9}, {2, 4, 9, 5, 3, 9}, {2, 6, 9, 5, 3, 9}} {
		for i, want := range pauses {
			assert.Equal(t, want*m, r.awaitPause(fmt.Sprint("q/0/", i+1), uint32(attempt+1)), "job %d", i+1)
		}
		r.Advance(10 * m)
	}
	assert.Equal(t, "busy", r.job("q/0/1").History[0].Reason)
	assert.Regexp(t, `ERROR.*backoff function has panicked.*kind=panics.*no table`, r.logged())
}

func TestAKindHasItsOwnAttempts(t *testing.T) { fleettest.Run(t, testAKindHasItsOwnAttempts) }

func testAKindHasItsOwnAttempts(t *testing.T) {
	r := newRig(t, client.QueueSpec{}, client.GroupSpec{MaxAttempts: 4})
	r.enqueue("used", "", "used")
	for range 2 { // Another consumer uses the kind's attempts.
		ds, err := r.Client.Receive(t.Context(), "q", "", client.ReceiveOptions{})
		require.NoError(t, err)
		_, err = r.Client.Nack(t.Context(), "q", "", 0, "crashed", ds[0].Receipt)
		require.NoError(t, err)
	}
	r.enqueue(task, "", "two")
	r.enqueue("many", "", "many")
	r.enqueue("commit", "", "commit")
	outcomes := make(chan outcome.Outcome, 2)
	r.start(jobs.Worker{
		Middleware: []jobs.Middleware{func(next client.Handler) client.Handler {
			return func(ctx context.Context, d *client.Delivery) error {
				err := next(ctx, d)
				switch d.Header(jobs.KindHeader) {
				case "task":
					outcomes <- outcome.Of(ctx, err)
				case "commit":
					return errors.New("the commit has failed")
				}
				return err
			}
		}},
		Routes: []jobs.Route{
			task.Handle(busy).WithAttempts(2).WithBackoff(0),
			jobs.Kind[string]("used").Handle(nothing).WithAttempts(2),
			jobs.Kind[string]("many").Handle(busy).WithAttempts(9).WithBackoff(0),
			jobs.Kind[string]("commit").Handle(nothing).WithAttempts(1),
		},
	})
	assert.Equal(t, map[string]string{
		"used": "the job has used all 2 attempts of its kind; the last failure was: crashed",
		"two":  "busy", "many": "busy", "commit": "the commit has failed",
	}, r.awaitDead(4))
	assert.Equal(t, []outcome.Outcome{outcome.Nack, outcome.Reject},
		[]outcome.Outcome{next(t, outcomes), next(t, outcomes)})
	history := r.job("q/0/2").History
	require.Len(t, history, 2)
	assert.Equal(t, tierqv1.AttemptOutcome_ATTEMPT_OUTCOME_REJECTED, history[1].Outcome)
	assert.Equal(t, history[0].Detail, history[1].Detail)
	assert.Len(t, r.job("q/0/3").History, 4, "the group's limit holds")
}

func TestAStopExcusesTheLastAttempt(t *testing.T) { fleettest.Run(t, testAStopExcusesTheLastAttempt) }

func testAStopExcusesTheLastAttempt(t *testing.T) {
	r := newRig(t, client.QueueSpec{}, client.GroupSpec{})
	r.enqueue(task, "", "fails just before the stop")
	stop, _ := r.start(jobs.Worker{
		Routes:  []jobs.Route{task.Handle(busy).WithAttempts(1)},
		Consume: client.ConsumeOptions{StopGrace: time.Hour},
	})
	r.awaitLog("a job has failed")
	stop()
	job := r.job("q/0/1")
	assert.Equal(t, tierqv1.JobState_JOB_STATE_READY, job.State)
	assert.Empty(t, job.History)
}

func TestACancelInterruptsAHandler(t *testing.T) { fleettest.Run(t, testACancelInterruptsAHandler) }

func testACancelInterruptsAHandler(t *testing.T) {
	r := newRig(t, client.QueueSpec{}, client.GroupSpec{Lease: 3 * time.Second})
	r.enqueue(task, "", "endless")
	events := make(chan string, 2)
	endless := func(ctx context.Context, job jobs.Job[string]) error {
		events <- job.ID()
		<-ctx.Done()
		events <- "ended"
		return ctx.Err()
	}
	r.start(jobs.Worker{Timeout: -1, Routes: []jobs.Route{task.Handle(endless)}})
	id := next(t, events)
	got, err := r.Client.CancelJob(t.Context(), id, client.CancelOptions{Interrupt: true})
	require.NoError(t, err)
	assert.Equal(t, client.JobCancelled, got)
	assert.Equal(t, "ended", next(t, events))
	assert.Equal(t, tierqv1.JobState_JOB_STATE_FINISHED, r.job(id).State)
}

func TestBadRetriesAreRefused(t *testing.T) {
	for want, route := range map[string]jobs.Route{
		"the attempts are below 0": task.Handle(nothing).WithAttempts(-1),
		"has no delay":             task.Handle(nothing).WithBackoff(),
		"one below 0":              task.Handle(nothing).WithBackoff(time.Second, -1),
		"the backoff is nil":       task.Handle(nothing).WithBackoffFunc(nil),
	} {
		assert.ErrorContains(t, jobs.Worker{Queue: "q", Routes: []jobs.Route{route}}.Validate(), want)
	}
}
