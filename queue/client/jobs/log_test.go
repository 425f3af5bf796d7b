package jobs_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/jobs"
)

func TestOnlyFailuresAreLogged(t *testing.T) { fleettest.Run(t, testOnlyFailuresAreLogged) }

func testOnlyFailuresAreLogged(t *testing.T) {
	r := newRig(t, client.QueueSpec{}, client.GroupSpec{MaxAttempts: 1})
	r.enqueue(task, "secret", "fine", "fails", "forgiven")
	r.enqueue("date", "", strings.Repeat("x", 100_000)) // The error of a time quotes its input.
	r.enqueue(task, "", "interrupted")
	running := make(chan struct{})
	stop, _ := r.start(jobs.Worker{
		Consume: client.ConsumeOptions{DrainTimeout: time.Millisecond},
		Middleware: []jobs.Middleware{func(next client.Handler) client.Handler {
			return func(ctx context.Context, d *client.Delivery) error {
				if err := next(ctx, d); string(d.Body) != `"forgiven"` {
					return err
				}
				return nil
			}
		}},
		Routes: []jobs.Route{
			task.Handle(func(ctx context.Context, job jobs.Job[string]) error {
				switch job.Payload {
				case "fine":
					return nil
				case "interrupted":
					close(running)
					<-ctx.Done()
				}
				return errors.New("busy")
			}),
			jobs.Kind[time.Time]("date").Handle(func(context.Context, jobs.Job[time.Time]) error { return nil }),
		},
	})
	next(t, running)
	stop()

	log := r.logged()
	require.Less(t, len(log), 2000)
	assert.Equal(t, 2, strings.Count(log, "\n"), log)
	assert.Contains(t, log,
		`a job has failed" job=q/0/2 queue=q group=$default kind=task partition=0 address=2 attempt=1 error=busy`)
	assert.Contains(t, log, `address=4 attempt=1 error="reject: the payload does not decode: parsing time`)
	assert.NotContains(t, log, "secret")
}

func TestAWorkerWithoutAHostSaysSo(t *testing.T) {
	for name, servedBefore := range map[string]bool{"at the start": false, "later": true} {
		fleettest.Case(t, name, func(t *testing.T) {
			r := newRig(t, client.QueueSpec{Partitions: 2}, client.GroupSpec{})
			r.enqueue(task, "", "x")
			c, err := client.New(client.Options{
				Addrs: r.Addrs, Slog: slog.New(slog.NewTextHandler(r, nil)),
				AttemptTimeout: 500 * time.Millisecond, ReconnectBase: time.Millisecond,
				ReconnectCap: 20 * time.Millisecond,
			})
			require.NoError(t, err)
			defer c.Close(t.Context())
			if !servedBefore {
				r.Kill(1)
			}
			w := jobs.Worker{Queue: "q", Routes: []jobs.Route{task.Handle(nothing)}}
			defer r.Go(func(ctx context.Context) error { return w.Run(ctx, c) })()
			if servedBefore {
				r.WaitIdle("q", "")
				r.Kill(1)
			}
			r.awaitLog("a consumer is not served")
			r.Start(1)
			r.enqueue(task, "", "y")
			r.WaitIdle("q", "")
			assert.Equal(t, 1, strings.Count(r.logged(), "a consumer is not served"), r.logged())
		})
	}
}
