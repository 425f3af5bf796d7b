package jobs_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/jobs"
)

// hanging returns a worker whose job "hang" ignores its context until free is called. began gets each job that starts.
func hanging(t *testing.T) (_ jobs.Worker, began <-chan jobs.Job[string], free func()) {
	starts, freed := make(chan jobs.Job[string], 100), make(chan struct{})
	free = sync.OnceFunc(func() { close(freed) })
	t.Cleanup(free)
	route := task.Handle(func(_ context.Context, job jobs.Job[string]) error {
		starts <- job
		if job.Payload == "hang" {
			<-freed
		}
		return nil
	})
	return jobs.Worker{Routes: []jobs.Route{route}, Timeout: time.Millisecond}, starts, free
}

func TestAStuckHandlerHoldsUpNoOtherJob(t *testing.T) {
	fleettest.Run(t, testAStuckHandlerHoldsUpNoOtherJob)
}

func testAStuckHandlerHoldsUpNoOtherJob(t *testing.T) {
	r := newRig(t, client.QueueSpec{}, client.GroupSpec{MaxAttempts: 3, Backoff: time.Millisecond})
	r.enqueue(task, "k", "hang", "other") // Without key order, a key keeps no jobs apart.
	w, began, free := hanging(t)
	r.start(w)
	assert.Equal(t, "hang", next(t, began).Payload)
	assert.Equal(t, "other", next(t, began).Payload)
	r.awaitLog("a handler ignores its context")
	fleettest.Await(t, func() bool { return len(r.job("q/0/1").History) == 2 })
	job := r.job("q/0/1")
	assert.Equal(t, "an earlier run of the job has not ended", job.History[1].Reason)
	assert.EqualValues(t, 1, job.Groups[0].Attempts, "only the time limit uses an attempt")
	free()
	r.awaitLog("a stuck handler has returned, and its job is finished")
	assert.Equal(t, tierqv1.JobState_JOB_STATE_FINISHED, r.job("q/0/1").State)
	assert.Empty(t, began, "the job ran twice")
}

func TestADrainWaitsForTheSuccessOfAStuckHandler(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		r := newRig(t, client.QueueSpec{Partitions: 3}, client.GroupSpec{MaxAttempts: 1})
		r.enqueue(task, "", "hang")
		w, began, free := hanging(t)
		w.Consume.DrainTimeout = time.Hour
		stop, _ := r.start(w)
		id := next(t, began).ID()
		r.awaitDead(1)
		time.AfterFunc(time.Second, free)
		stop()
		assert.Equal(t, tierqv1.JobState_JOB_STATE_FINISHED, r.job(id).State)
	})
}

func TestARedeliveryDoesNotRepeatARunThatSucceeds(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		r := newRig(t, client.QueueSpec{}, client.GroupSpec{Lease: time.Second})
		r.enqueue(task, "", "x")
		var runs atomic.Int64
		r.start(jobs.Worker{Consume: client.ConsumeOptions{Concurrency: 2}, Routes: []jobs.Route{
			task.Handle(func(ctx context.Context, job jobs.Job[string]) error {
				runs.Add(1)
				_, err := r.Client.Release(ctx, "q", "", job.Receipt) // The lease is lost, and the job comes again.
				assert.NoError(t, err)
				<-ctx.Done()
				return nil
			}),
		}})
		fleettest.Await(t, func() bool { return r.job("q/0/1").State == tierqv1.JobState_JOB_STATE_FINISHED })
		assert.EqualValues(t, 1, runs.Load())
	})
}

func TestAStuckHandlerKeepsItsKey(t *testing.T) { fleettest.Run(t, testAStuckHandlerKeepsItsKey) }

func testAStuckHandlerKeepsItsKey(t *testing.T) {
	r := newRig(t, client.QueueSpec{KeyOrder: true}, client.GroupSpec{MaxAttempts: 1, KeyBatches: true})
	r.enqueue(task, "k", "hang", "second")
	w, began, free := hanging(t)
	w.Consume = client.ConsumeOptions{Concurrency: 2, DrainTimeout: 200 * time.Millisecond}
	_, result := r.start(w)
	assert.Equal(t, "hang", next(t, began).Payload)
	err := next(t, result)
	require.ErrorIs(t, err, jobs.ErrStuck)
	assert.ErrorContains(t, err, `job 1 in partition 0 of queue "q" blocks its key: restart`)
	assert.Equal(t, "the time limit of 1ms has passed: the handler ignores its context", r.awaitDead(1)["hang"])

	// The key is held against a later Run too.
	r.mu.Lock()
	r.log.Reset()
	r.mu.Unlock()
	w.Consume.DrainTimeout = time.Hour
	r.start(w)
	r.awaitLog("waits for a stuck handler of its key")
	r.enqueue(task, "another key", "other")
	assert.Equal(t, "other", next(t, began).Payload)
	free()
	second := next(t, began)
	assert.Equal(t, "second", second.Payload)
	assert.EqualValues(t, 1, second.Attempt)
}

func TestTooManyStuckHandlersEndTheRun(t *testing.T) {
	fleettest.Run(t, testTooManyStuckHandlersEndTheRun)
}

func testTooManyStuckHandlersEndTheRun(t *testing.T) {
	r := newRig(t, client.QueueSpec{}, client.GroupSpec{MaxAttempts: 1})
	r.enqueue(task, "", "hang", "hang")
	w, _, _ := hanging(t)
	w.MaxStuck, w.Consume.Concurrency = 2, 2
	_, result := r.start(w)
	err := next(t, result)
	require.ErrorIs(t, err, jobs.ErrStuck)
	assert.ErrorContains(t, err, `2 of queue "q" are stuck`)
	r.awaitDead(2) // The jobs are at fault, so they do not end one worker after the other for ever.
}

func TestStuckHandlersCountAgainstTheLimitOfTheirKey(t *testing.T) {
	fleettest.Run(t, testStuckHandlersCountAgainstTheLimitOfTheirKey)
}

func testStuckHandlersCountAgainstTheLimitOfTheirKey(t *testing.T) {
	r := newRig(t, client.QueueSpec{}, client.GroupSpec{MaxAttempts: 1, MaxInFlightPerKey: 2})
	r.enqueue(task, "k", "hang", "hang", "third")
	w, began, free := hanging(t)
	w.Consume = client.ConsumeOptions{Concurrency: 1, DrainTimeout: time.Hour}
	r.start(w)
	assert.Equal(t, "hang", next(t, began).Payload)
	assert.Equal(t, "hang", next(t, began).Payload)
	r.awaitLog("waits for a stuck handler of its key")
	assert.Empty(t, began)
	free()
	assert.Equal(t, "third", next(t, began).Payload)
}
