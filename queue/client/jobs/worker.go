package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// Middleware wraps a handler. The same function serves [client.Client.Consume].
type Middleware = func(next client.Handler) client.Handler

// ErrStuck is wrapped by the error of a Run that has stopped because handlers ignore their contexts. Go cannot end a
// goroutine, so the program should exit and be started again.
var ErrStuck = errors.New("handlers ignore their contexts")

// Worker describes which jobs a process runs, and how. A Worker holds no state, so it can be run any number of times.
// The zero value of a field means its default.
type Worker struct {
	// Queue is required, and must exist. Group must exist too, unless it is "", the default group.
	Queue, Group string
	// Routes has one route for each kind, and at least one.
	Routes []Route
	// Middleware wraps every job, also a job that reaches no handler. The first is the outermost. The time limit
	// covers only the route's handler.
	Middleware []Middleware

	// Timeout is how long a handler may run before its context ends. [Route.WithTimeout] overrides it. Defaults to 1
	// minute; below 0 there is no limit.
	//
	// A handler that still runs 1 s after its context has ended is stuck. The worker logs that, fails the job, and
	// gives the handler's place to the next job. If the handler returns nil later, the job is finished after all. Until
	// the handler returns, this client runs neither that job again nor, in a queue with key order, another job of its
	// key. The handler also counts against the group's MaxInFlightPerKey. Run stops with ErrStuck if a job has waited
	// DrainTimeout for stuck handlers of its key.
	Timeout time.Duration
	// MaxStuck is the number of stuck handlers at which Run stops with ErrStuck. Defaults to 10, or to twice the
	// concurrency if that is more.
	MaxStuck int
	// UnknownKindDelay is the pause before a job of an unknown kind comes again. Such a delivery uses no attempt.
	// Defaults to 5 s.
	UnknownKindDelay time.Duration
	// UnknownKindTimeout is how long a job may wait for a worker that knows its kind, before it becomes a dead letter.
	// Defaults to 24 h.
	UnknownKindTimeout time.Duration

	// Consume has Concurrency, which defaults to 1, and the other options of the consumer. DrainTimeout defaults to
	// 25 s here, so that unfinished jobs are given back within the 30 s that Kubernetes waits for a process.
	// StopGrace defaults to 250 ms here; below 0 there is none.
	Consume client.ConsumeOptions
	// Logger hears of failed jobs, panics and stuck handlers. Defaults to slog.Default().
	Logger *slog.Logger
}

func (w *Worker) ensureDefaults() {
	w.Timeout = cmp.Or(w.Timeout, time.Minute)
	w.MaxStuck = cmp.Or(w.MaxStuck, max(10, 2*w.Consume.Concurrency))
	w.UnknownKindDelay = cmp.Or(w.UnknownKindDelay, 5*time.Second)
	w.UnknownKindTimeout = cmp.Or(w.UnknownKindTimeout, 24*time.Hour)
	w.Consume.StopGrace = cmp.Or(w.Consume.StopGrace, 250*time.Millisecond)
	w.Consume.DrainTimeout = cmp.Or(w.Consume.DrainTimeout, 25*time.Second)
	w.Logger = cmp.Or(w.Logger, slog.Default())
}

// Validate names every problem of the worker at once, in a *code.Error. Run calls it first.
func (w Worker) Validate() error {
	var errs []error
	refuse := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	if w.Queue == "" {
		refuse("Worker.Queue is empty: name the queue")
	}
	if len(w.Routes) == 0 {
		refuse("Worker.Routes is empty: add a route from Kind.Handle")
	}
	for i, r := range w.Routes {
		if err := checkKind(r.kind); err != nil {
			refuse("Worker.Routes[%d]: %w", i, err)
		} else if slices.ContainsFunc(w.Routes[:i], func(earlier Route) bool { return earlier.kind == r.kind }) {
			refuse("Worker.Routes[%d]: the kind %q has a route already: keep one", i, r.kind)
		}
		if r.handler == nil {
			refuse("Worker.Routes[%d]: the handler is nil: give Kind.Handle a function", i)
		}
		if r.attempts < 0 {
			refuse("Worker.Routes[%d]: the attempts are below 0: use 0 for the group's limit", i)
		}
		if r.badBackoff != nil {
			refuse("Worker.Routes[%d]: %w", i, r.badBackoff)
		}
	}
	for i, m := range w.Middleware {
		if m == nil {
			refuse("Worker.Middleware[%d] is nil: leave it out", i)
		}
	}
	for _, field := range []struct {
		name  string
		value int64
	}{
		{"MaxStuck", int64(w.MaxStuck)}, {"UnknownKindDelay", int64(w.UnknownKindDelay)},
		{"UnknownKindTimeout", int64(w.UnknownKindTimeout)},
		{"Consume.Concurrency", int64(w.Consume.Concurrency)}, {"Consume.DrainTimeout", int64(w.Consume.DrainTimeout)},
	} {
		if field.value < 0 {
			refuse("Worker.%s is below 0: use 0 for the default", field.name)
		}
	}
	if len(errs) > 0 {
		return invalid("", errors.Join(errs...))
	}
	return nil
}

// Kinds returns the kinds that the worker has routes for.
func (w Worker) Kinds() []string {
	kinds := make([]string, len(w.Routes))
	for i, r := range w.Routes {
		kinds[i] = r.kind
	}
	return kinds
}

// Run runs jobs until ctx ends, and then stops gracefully: no further job starts, and running handlers have
// DrainTimeout to finish, as do stuck ones. After that their contexts end. A job that fails or is interrupted during
// the stop goes back without using an attempt.
//
// Run returns nil if ctx ended it. Other results are the errors of Validate and [client.Client.Consume], and an error
// that wraps ErrStuck. Run waits for a fleet that cannot be reached, with warnings in the log of c, and does not
// close c.
func (w Worker) Run(ctx context.Context, c *client.Client) error {
	if err := w.Validate(); err != nil {
		return err
	}
	if c == nil {
		return code.New(code.InvalidArgument, "the client is nil: pass the result of client.New")
	}
	w.ensureDefaults()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	r := newRun(ctx, w, c, stop)
	handler := r.handle
	for i, wrap := range slices.Backward(w.Middleware) {
		if handler = wrap(handler); handler == nil {
			return code.New(code.InvalidArgument, "Worker.Middleware[%d] returned nil: return a handler", i)
		}
	}
	drainEnds := make(chan time.Time, 1)
	defer context.AfterFunc(ctx, func() { drainEnds <- time.Now().Add(w.Consume.DrainTimeout) })()
	if err := c.Consume(ctx, w.Queue, w.Group, r.report(handler), w.Consume); err != nil {
		return err
	}
	if cause := context.Cause(ctx); errors.Is(cause, ErrStuck) {
		return cause
	}
	r.awaitStuck(<-drainEnds)
	return nil
}

// sameStop is the time in which a repeated signal is the same stop. A launcher such as timeout(1) passes on a signal
// that the whole process group has got already.
const sameStop = time.Second

// RunUntilSignal is the whole life of a worker's process. It makes a client, calls Run until SIGINT or SIGTERM, and
// closes the client. A second signal, at least 1 s later, ends the process at once. If only one of Worker.Logger and
// o.Slog is set, it serves as both. If neither is set, both are slog.Default().
func (w Worker) RunUntilSignal(o client.Options) error {
	w.Logger, o.Slog = cmp.Or(w.Logger, o.Slog), cmp.Or(o.Slog, w.Logger, slog.Default())
	ctx, restore := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	unwatch := context.AfterFunc(ctx, func() { time.AfterFunc(sameStop, restore) })
	defer func() {
		if unwatch() { // After a signal, its repeat must not kill the process even if the stop is over sooner.
			restore()
		}
	}()
	c, err := client.New(o)
	if err != nil {
		return err
	}
	err = w.Run(ctx, c)
	return cmp.Or(err, c.Close(context.WithoutCancel(ctx)))
}
