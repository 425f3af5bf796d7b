package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/nodetest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

func publishOne(t *testing.T, h *nodetest.Fleet, queue, body string) client.Published {
	t.Helper()
	at, err := h.Client.Publish(t.Context(), queue, client.Message{Key: []byte("k"), Body: []byte(body)})
	require.NoError(t, err)
	return at[0]
}

func receiveOne(t *testing.T, h *nodetest.Fleet, queue string) *client.Delivery {
	t.Helper()
	ds, err := h.Client.Receive(t.Context(), queue, "g", client.ReceiveOptions{})
	require.NoError(t, err)
	require.Len(t, ds, 1)
	return ds[0]
}

func awaitState(t *testing.T, h *nodetest.Fleet, id string, state tierqv1.JobState) (job *tierqv1.Job) {
	t.Helper()
	fleettest.Await(t, func() bool {
		res, err := h.Client.GetJob(t.Context(), id)
		require.NoError(t, err)
		job = res.Job
		return job.State == state
	}, "%s is %s", id, state)
	return job
}

func TestTheHistoryOfAHandlersFailures(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		h := nodetest.New(t)
		for queue, o := range map[string]client.Options{
			"streams": quick(h.Addrs...), "polls": proxied(t, h, withoutStreams),
		} {
			declare(t, h, queue, client.QueueSpec{Partitions: 2}, client.GroupSpec{Backoff: time.Millisecond})
			at := publishOne(t, h, queue, "x")
			stop := work(h, open(t, o), queue, client.ConsumeOptions{Wait: 50 * time.Millisecond},
				func(_ context.Context, d *client.Delivery) error {
					assert.Equal(t, at.ID(), d.ID())
					switch d.Attempt {
					case 1:
						return fmt.Errorf("read: %w", io.EOF)
					case 2:
						panic("boom")
					}
					return client.WithDetail(&client.Reject{Reason: "bad"}, "line 1\nline 2\xff")
				})
			history := awaitState(t, h, at.ID(), tierqv1.JobState_JOB_STATE_DEAD).History
			stop()
			require.Len(t, history, 3)
			assert.Equal(t, "read: EOF", history[0].Reason)
			assert.Regexp(t, `(?s)caused by \S+ EOF.*returned by .*attempts_test.go:\d+`, history[0].Detail)
			assert.Regexp(t, `(?s)panic: boom.*attempts_test.go:\d+`, history[1].Detail)
			assert.Equal(t, "line 1\nline 2", history[2].Detail)
			assert.Regexp(t, fmt.Sprintf("-%d$", os.Getpid()), history[2].Consumer)
		}
	})
}

func TestSettleCallsWithDetailsAndALateAck(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		h, ctx := nodetest.New(t), t.Context()
		declare(t, h, "q", client.QueueSpec{}, client.GroupSpec{})
		id := publishOne(t, h, "q", "x").ID()
		first := receiveOne(t, h, "q")
		_, err := h.Client.NackWith(ctx, "q", "g", 0, client.Failure{Reason: "a", Detail: "A"}, first.Receipt)
		require.NoError(t, err)
		_, err = h.Client.ReleaseWith(ctx, "q", "g", client.ReleaseOptions{GiveUpAfter: -1}, first.Receipt)
		requireCode(t, err, code.InvalidArgument, code.EffectNone)
		_, err = h.Client.ReleaseWith(ctx, "q", "g", client.ReleaseOptions{Reason: "b"}, receiveOne(t, h, "q").Receipt)
		require.NoError(t, err)
		last := receiveOne(t, h, "q")
		_, err = h.Client.RejectWith(ctx, "q", "g", client.Failure{Reason: "c", Detail: "C"}, last.Receipt)
		require.NoError(t, err)

		job := awaitState(t, h, id, tierqv1.JobState_JOB_STATE_DEAD)
		var told []string
		for _, a := range job.History {
			told = append(told, fmt.Sprint(a.Attempt, a.Reason, a.Detail))
		}
		assert.Equal(t, []string{"1aA", "2b", "2cC"}, told)
		assert.Equal(t, job.IdempotencyKey, first.IdempotencyKey())
		_, err = h.Client.AckWith(ctx, "q", "g", client.AckOptions{Late: true}, first.Receipt)
		require.NoError(t, err)
		awaitState(t, h, id, tierqv1.JobState_JOB_STATE_FINISHED)
	})
}

func TestASuccessCountsAfterALostLease(t *testing.T) {
	for _, batches := range []bool{false, true} {
		fleettest.Case(t, fmt.Sprint("key batches: ", batches), func(t *testing.T) {
			h := nodetest.New(t)
			declare(t, h, "q", client.QueueSpec{KeyOrder: true}, client.GroupSpec{Lease: time.Second, KeyBatches: true})
			id := publishOne(t, h, "q", "x").ID()
			var runs atomic.Int64
			defer work(h, h.Client, "q", client.ConsumeOptions{KeyBatches: batches, Concurrency: 2},
				func(ctx context.Context, d *client.Delivery) error {
					runs.Add(1)
					_, err := h.Client.Release(ctx, "q", "g", d.Receipt) // The message comes again, and waits.
					assert.NoError(t, err)
					<-ctx.Done()
					return nil
				})()
			awaitState(t, h, id, tierqv1.JobState_JOB_STATE_FINISHED)
			h.WaitIdle("q", "g")
			assert.EqualValues(t, 1, runs.Load())
		})
	}
}

// onceADay lets a key's message run only if its earlier deliveries have returned their token.
var onceADay = client.GroupSpec{MaxAttempts: 1, RatePerKey: client.Rate{Count: 1, Period: 24 * time.Hour}}

func TestAnUnhandledMessageCostsNothingUntilItsTimeIsUp(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		h := nodetest.New(t)
		declare(t, h, "q", client.QueueSpec{}, onceADay)
		id := publishOne(t, h, "q", "x").ID()
		var runs atomic.Int64
		defer work(h, h.Client, "q", client.ConsumeOptions{}, func(_ context.Context, d *client.Delivery) error {
			runs.Add(1)
			assert.EqualValues(t, 1, d.Attempt)
			return &client.Unhandled{Reason: "no printer", Delay: 10 * time.Millisecond, GiveUpAfter: 2 * time.Second}
		})()
		job := awaitState(t, h, id, tierqv1.JobState_JOB_STATE_DEAD)
		assert.Contains(t, job.Groups[0].Reason, "no printer")
		assert.Greater(t, runs.Load(), int64(1))
	})
}

func TestAFailureJustBeforeAStopCostsNothing(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		h := nodetest.New(t)
		declare(t, h, "q", client.QueueSpec{}, onceADay)
		sendKeyed(t, h, "q", 1, "a", "b", "c")
		failed := make(chan struct{}, 3)
		stop := work(h, h.Client, "q", client.ConsumeOptions{StopGrace: time.Hour},
			func(context.Context, *client.Delivery) error {
				failed <- struct{}{}
				return errors.New("signal: terminated")
			})
		for range 3 { // One handler is enough, because a nack that waits does not hold it.
			next(t, failed)
		}
		stop()
		requireUntouched(t, h, "q", 3)
	})
}

func TestAbandonedMessagesAreLostTogether(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		h := nodetest.New(t)
		declare(t, h, "q", client.QueueSpec{}, oneAttempt)
		ids := []string{publishOne(t, h, "q", "x").ID(), publishOne(t, h, "q", "y").ID()}
		began := make(chan struct{}, 2)
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() {
			done <- h.Client.Consume(ctx, "q", "g", func(context.Context, *client.Delivery) error {
				began <- struct{}{}
				<-ctx.Done()
				return client.ErrAbandon
			}, client.ConsumeOptions{Concurrency: 2})
		}()
		next(t, began)
		next(t, began)
		stop() // The clean end of the stream must not release them.
		require.NoError(t, next(t, done))
		for _, id := range ids {
			job := awaitState(t, h, id, tierqv1.JobState_JOB_STATE_READY)
			require.Len(t, job.History, 1)
			assert.Equal(t, tierqv1.AttemptOutcome_ATTEMPT_OUTCOME_LOST, job.History[0].Outcome)
		}
	})
}
