package jobs_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/nodetest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/jobs"
	"github.com/tierq/tierq/queue/code"
)

const task jobs.Kind[string] = "task"

// rig is a host with the queue q and its default group.
type rig struct {
	*nodetest.Fleet
	t *testing.T

	mu  sync.Mutex
	log bytes.Buffer
}

func newRig(t *testing.T, queue client.QueueSpec, group client.GroupSpec) *rig {
	r := &rig{Fleet: nodetest.New(t), t: t}
	require.NoError(t, r.Client.EnsureQueue(t.Context(), "q", queue))
	require.NoError(t, r.Client.EnsureGroup(t.Context(), "q", "", group))
	return r
}

func (r *rig) Write(line []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.log.Write(line)
}

func (r *rig) awaitLog(text string) {
	r.t.Helper()
	require.Eventually(r.t, func() bool { return strings.Contains(r.logged(), text) },
		time.Minute, time.Millisecond, text)
}

func (r *rig) logged() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.log.String()
}

// start runs w on q. result gets what Run returns.
func (r *rig) start(w jobs.Worker) (stop func(), result <-chan error) {
	w.Queue, w.Logger = "q", slog.New(slog.NewTextHandler(r, nil))
	ended := make(chan error, 1)
	return r.Go(func(ctx context.Context) error {
		ended <- w.Run(ctx, r.Client)
		return nil
	}), ended
}

func (r *rig) enqueue(kind jobs.Kind[string], key string, payloads ...string) {
	r.t.Helper()
	for _, payload := range payloads {
		q := jobs.Queue{Client: r.Client, Name: "q"}
		_, err := kind.EnqueueWith(r.t.Context(), q, payload, jobs.Options{Key: key})
		require.NoError(r.t, err)
	}
}

// awaitDead waits for n dead letters, and returns their reasons by body.
func (r *rig) awaitDead(n int) map[string]string {
	r.t.Helper()
	reasons := map[string]string{}
	require.EventuallyWithT(r.t, func(t *assert.CollectT) {
		dead, _, err := r.Client.ListDeadLetters(r.t.Context(), "q", "", 0, 0)
		require.NoError(t, err)
		require.Len(t, dead, n)
		for _, d := range dead {
			reasons[strings.Trim(string(d.Body), `"`)] = d.Reason
		}
	}, time.Minute, 5*time.Millisecond)
	return reasons
}

func (r *rig) job(id string) *tierqv1.Job {
	r.t.Helper()
	res, err := r.Client.GetJob(r.t.Context(), id)
	require.NoError(r.t, err)
	return res.Job
}

func next[T any](t *testing.T, from <-chan T) T {
	t.Helper()
	select {
	case v := <-from:
		return v
	case <-time.After(time.Minute):
		require.FailNow(t, "nothing came")
		panic("unreachable")
	}
}

func nothing(context.Context, jobs.Job[string]) error { return nil }

func TestBadWorkersAreRefusedAtOnce(t *testing.T) {
	fleettest.Real(t, "signals, which a fake clock cannot take")
	err := jobs.Worker{
		Routes:     []jobs.Route{task.Handle(nothing), task.Handle(nil), jobs.Kind[string]("").Handle(nothing)},
		Middleware: []jobs.Middleware{nil}, MaxStuck: -1, Consume: client.ConsumeOptions{Concurrency: -1},
		UnknownKindTimeout: -1,
	}.RunUntilSignal(client.Options{Addrs: nodetest.New(t).Addrs})
	assert.True(t, code.Is(err, code.InvalidArgument))
	for _, text := range []string{
		"Worker.Queue is empty", `Routes[1]: the kind "task" has a route already`, "Routes[1]: the handler is nil",
		`Routes[2]: the kind "" is not a valid name`,
		"Middleware[0] is nil", "MaxStuck is below 0", "Concurrency is below 0", "UnknownKindTimeout is below 0",
	} {
		assert.ErrorContains(t, err, text)
	}
	assert.ErrorContains(t, jobs.Worker{Queue: "q"}.Validate(), "Worker.Routes is empty")
	good := jobs.Worker{Queue: "q", Routes: []jobs.Route{task.Handle(nothing)}}
	assert.ErrorContains(t, good.Run(t.Context(), nil), "the client is nil")
}

func TestReasonsOfDeadLetters(t *testing.T) { fleettest.Run(t, testReasonsOfDeadLetters) }

func testReasonsOfDeadLetters(t *testing.T) {
	r := newRig(t, client.QueueSpec{Partitions: 2}, client.GroupSpec{MaxAttempts: 1})
	r.enqueue(task, "", "fine", "fails", "panics", "exits")
	r.enqueue("slow", "", "slow")
	_, err := r.Client.Publish(t.Context(), "q", client.Message{Body: []byte("bare")},
		client.Message{Body: []byte("17"), Headers: []client.Header{{Name: "kind", Value: []byte("task")}}})
	require.NoError(t, err)
	r.start(jobs.Worker{Timeout: time.Hour, Routes: []jobs.Route{
		task.Handle(func(_ context.Context, job jobs.Job[string]) error {
			switch job.Payload {
			case "fails":
				return errors.New("busy")
			case "panics":
				panic("boom")
			case "exits":
				runtime.Goexit()
			}
			return nil
		}),
		jobs.Kind[string]("slow").Handle(func(ctx context.Context, _ jobs.Job[string]) error {
			<-ctx.Done()
			return ctx.Err()
		}).WithTimeout(time.Millisecond),
	}})
	r.WaitIdle("q", "")
	assert.Equal(t, map[string]string{
		"fails": "busy", "panics": "panic: boom", "exits": "the handler called runtime.Goexit",
		"slow": "the time limit of 1ms has passed: context deadline exceeded",
		"bare": `the message has no kind: set the header "kind"`,
		"17":   "the payload does not decode: json: cannot unmarshal number into Go value of type string",
	}, r.awaitDead(6))
	r.awaitLog("worker_test.go") // the panic's stack

	for _, payload := range []string{"fails", "panics"} { // The history names the program's function, not the worker's.
		at, err := task.Enqueue(t.Context(), jobs.Queue{Client: r.Client, Name: "q"}, payload)
		require.NoError(t, err)
		r.WaitIdle("q", "")
		detail := r.job(at.ID()).History[0].Detail
		assert.Regexp(t, `\n\n.*testReasonsOfDeadLetters.func1\n\t\S+/worker_test.go:\d+`, detail)
	}
}

func TestAnUnknownKindOutlastsADeploy(t *testing.T) {
	fleettest.Run(t, testAnUnknownKindOutlastsADeploy)
}

func testAnUnknownKindOutlastsADeploy(t *testing.T) {
	r := newRig(t, client.QueueSpec{}, client.GroupSpec{})
	r.enqueue("new", "", "x")
	_, err := r.Client.Publish(t.Context(), "q",
		client.Message{Body: []byte("{"), Headers: []client.Header{{Name: "kind", Value: []byte("task")}}})
	require.NoError(t, err)
	stop, _ := r.start(jobs.Worker{Routes: []jobs.Route{task.Handle(nothing)}})
	r.WaitIdle("q", "")
	// A bad payload gets no second attempt.
	assert.Contains(t, r.awaitDead(1)["{"], "the payload does not decode: line 1, column 2: the text ends too early")
	r.awaitLog("unknown kind")
	for range 8 {
		r.Advance(61 * time.Second)
		r.WaitIdle("q", "")
	}
	stop()

	ran := make(chan jobs.Job[string], 1)
	r.start(jobs.Worker{Routes: []jobs.Route{
		jobs.Kind[string]("new").Handle(func(_ context.Context, job jobs.Job[string]) error { ran <- job; return nil }),
	}})
	r.Advance(61 * time.Second)
	job := next(t, ran)
	assert.EqualValues(t, 1, job.Attempt)
}

func TestAnUnknownKindDiesAfterItsTimeout(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		r := newRig(t, client.QueueSpec{}, client.GroupSpec{})
		r.enqueue("new", "", "x")
		r.start(jobs.Worker{Routes: []jobs.Route{task.Handle(nothing)}, UnknownKindTimeout: time.Minute})
		r.WaitIdle("q", "")
		r.awaitDead(0)
		r.Advance(2 * time.Minute)
		assert.Contains(t, r.awaitDead(1)["x"], `unknown kind "new"`)
	})
}

func TestAFailureDuringAStopIsARelease(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		r := newRig(t, client.QueueSpec{}, client.GroupSpec{MaxAttempts: 1})
		r.enqueue(task, "", "fails", "panics", "rejects")
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Add(3)
		go func() { running.Wait(); stop() }()
		w := jobs.Worker{
			Queue: "q", Consume: client.ConsumeOptions{Concurrency: 3}, Logger: slog.New(slog.NewTextHandler(r, nil)),
			Routes: []jobs.Route{task.Handle(func(_ context.Context, job jobs.Job[string]) error {
				running.Done()
				switch <-ctx.Done(); job.Payload {
				case "panics":
					panic("boom")
				case "rejects":
					return &client.Reject{Reason: "bad"}
				}
				return errors.New("signal: terminated")
			})},
		}
		require.NoError(t, w.Run(ctx, r.Client))
		assert.Equal(t, map[string]string{"rejects": "bad"}, r.awaitDead(1))
		assert.Equal(t, 1, strings.Count(r.logged(), "a job has failed"))
	})
}

func TestMiddlewareRunsInOrder(t *testing.T) { fleettest.Run(t, testMiddlewareRunsInOrder) }

func testMiddlewareRunsInOrder(t *testing.T) {
	r := newRig(t, client.QueueSpec{}, client.GroupSpec{})
	type path struct{}
	named := func(name string) jobs.Middleware {
		return func(next client.Handler) client.Handler {
			return func(ctx context.Context, d *client.Delivery) error {
				before, _ := ctx.Value(path{}).(string)
				return next(context.WithValue(ctx, path{}, before+name), d)
			}
		}
	}
	seen := make(chan context.Context, 1)
	r.enqueue(task, "", "x")
	r.start(jobs.Worker{Middleware: []jobs.Middleware{named("a"), named("b")}, Routes: []jobs.Route{
		task.Handle(func(ctx context.Context, _ jobs.Job[string]) error { seen <- ctx; return nil }),
	}})
	ctx := next(t, seen)
	assert.Equal(t, "ab", ctx.Value(path{}))
	deadline, _ := ctx.Deadline()
	assert.WithinDuration(t, time.Now().Add(time.Minute), deadline, 30*time.Second, "the default time limit")
}

func TestAStopCostsNoAttempt(t *testing.T) { fleettest.Run(t, testAStopCostsNoAttempt) }

func testAStopCostsNoAttempt(t *testing.T) {
	r := newRig(t, client.QueueSpec{}, client.GroupSpec{MaxAttempts: 1})
	r.enqueue(task, "", "x")
	attempts := make(chan uint32, 1)
	for _, work := range []func(context.Context) error{
		func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() },
		func(context.Context) error { <-t.Context().Done(); return nil }, // must not hold up the stop
		func(context.Context) error { return nil },
	} {
		c, err := client.New(client.Options{Addrs: r.Addrs}) // as in a new process
		require.NoError(t, err)
		w := jobs.Worker{
			Queue: "q", Consume: client.ConsumeOptions{DrainTimeout: 200 * time.Millisecond},
			Logger: slog.New(slog.DiscardHandler),
			Routes: []jobs.Route{task.Handle(func(ctx context.Context, job jobs.Job[string]) error {
				attempts <- job.Attempt
				return work(ctx)
			})},
		}
		stop := r.Go(func(ctx context.Context) error { return w.Run(ctx, c) })
		require.EqualValues(t, 1, next(t, attempts))
		stop()
		require.NoError(t, c.Close(t.Context()))
	}
	r.WaitIdle("q", "")
	r.awaitDead(0)
}
