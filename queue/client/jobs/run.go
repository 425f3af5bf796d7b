package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync/atomic"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/internal/outcome"
)

// stuckAfter is how long a handler may take to return after its context has ended.
const stuckAfter = time.Second

// run is one call of Worker.Run.
type run struct {
	Worker
	client   *client.Client
	routes   map[string]Route
	stopping <-chan struct{}
	stop     context.CancelCauseFunc
	stuck    atomic.Int64
	keyOrder atomic.Pointer[bool] // nil until the fleet has told
}

func newRun(w Worker, c *client.Client, stopping <-chan struct{}, stop context.CancelCauseFunc) *run {
	r := &run{Worker: w, client: c, routes: map[string]Route{}, stopping: stopping, stop: stop}
	for _, route := range w.Routes {
		route.timeout = cmp.Or(route.timeout, w.Timeout)
		r.routes[route.kind] = route
	}
	return r
}

// logFailures is the outermost Middleware, so it logs the result that settles the job.
func (r *run) logFailures(next client.Handler) client.Handler {
	return func(ctx context.Context, d *client.Delivery) error {
		err := next(ctx, d)
		if outcome.Of(ctx, err).Failed() {
			r.Logger.WarnContext(ctx, "tierq: a job has failed", append(about(d), "error", outcome.Text(err))...)
		}
		return err
	}
}

// handle is the innermost client.Handler.
func (r *run) handle(ctx context.Context, d *client.Delivery) error {
	kind := d.Header(KindHeader)
	if kind == "" {
		return &client.Reject{Reason: fmt.Sprintf("the message has no kind: set the header %q", KindHeader)}
	}
	route, known := r.routes[kind]
	if !known {
		return &client.NackAfter{Delay: r.UnknownKindDelay, Err: fmt.Errorf("unknown kind %.128q", kind)}
	}
	t, err := r.awaitTurn(ctx, d)
	if err != nil {
		return err
	}
	return r.limit(ctx, route, d, t)
}

// awaitTurn returns when no other handler runs d, and its key is below its limit of handlers. The hosts count a handler
// only while it has its lease. An error settles d.
func (r *run) awaitTurn(ctx context.Context, d *client.Delivery) (*turn, error) {
	mine, limit := newTurn(r.client, d), int(d.MaxInFlightPerKey)
	if len(d.Key) > 0 && r.hasKeyOrder(ctx) {
		limit = 1
	}
	var patience <-chan time.Time
	for {
		o := turns.take(mine, limit)
		switch {
		case o == nil:
			return mine, nil
		case !o.stuck:
			patience = nil
		case o.job == mine.job:
			return nil, errors.New("an earlier attempt still runs: its handler ignores its context")
		case patience == nil: // This job is not at fault, so it must not lose attempts.
			r.Logger.WarnContext(ctx, "tierq: a job waits for a stuck handler of its key", about(d)...)
			patience = time.After(r.Consume.DrainTimeout)
		}
		select {
		case <-o.changed:
		case <-ctx.Done():
			return nil, client.ErrRelease
		case <-r.stopping:
			return nil, client.ErrRelease
		case <-patience:
			// The key stays out of the error, because a key often names a person.
			r.stop(fmt.Errorf("%w: job %d in partition %d of queue %q blocks its key: restart the process",
				ErrStuck, o.job.address, o.job.partition, d.Queue))
		}
	}
}

// hasKeyOrder asks the fleet once. Without an answer it says yes, which is the safe side.
func (r *run) hasKeyOrder(ctx context.Context) bool {
	if known := r.keyOrder.Load(); known != nil {
		return *known
	}
	q, err := r.client.LocateQueue(ctx, r.Queue)
	if err != nil {
		return true
	}
	ordered := q.GetOrdering() == tierqv1.Ordering_ORDERING_KEY
	r.keyOrder.Store(&ordered)
	return ordered
}

// limit runs the handler in a goroutine, so that it can return without the handler. Consume then settles the job, and
// extends its lease no more.
func (r *run) limit(ctx context.Context, route Route, d *client.Delivery, t *turn) error {
	var late error
	if route.timeout > 0 {
		late = fmt.Errorf("the time limit of %s has passed", route.timeout)
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, route.timeout, late)
		defer cancel()
	}
	result := make(chan error, 1)
	go r.call(ctx, route.handler, d, func(err error) {
		turns.end(t)
		result <- err
	})
	var err error
	select {
	case err = <-result:
	case <-ctx.Done():
		select {
		case err = <-result:
		case <-time.After(stuckAfter):
			r.abandon(ctx, d, t, result)
			err = errors.New("the handler ignores its context")
		}
	}
	if err != nil && late != nil && context.Cause(ctx) == late {
		return fmt.Errorf("%w: %w", late, err)
	}
	return err
}

// call calls done exactly once, however the handler ends. Consume cannot recover a panic of this goroutine.
func (r *run) call(ctx context.Context, handler client.Handler, d *client.Delivery, done func(error)) {
	var err error
	returned := false
	defer func() {
		if !returned {
			err = errors.New("the handler called runtime.Goexit")
			if recovered := recover(); recovered != nil {
				err = fmt.Errorf("panic: %v", recovered)
			}
			r.Logger.ErrorContext(ctx, "tierq: a handler did not return",
				append(about(d), "reason", outcome.Text(err), "stack", string(debug.Stack()))...)
		}
		done(err)
	}()
	err = handler(ctx, d)
	returned = true
}

// abandon counts a handler as stuck until its result comes.
func (r *run) abandon(ctx context.Context, d *client.Delivery, t *turn, result <-chan error) {
	turns.abandon(t)
	n := r.stuck.Add(1)
	r.Logger.ErrorContext(ctx, "tierq: a handler ignores its context, and is left running",
		append(about(d), "cause", context.Cause(ctx), "stuck", n)...)
	if n >= int64(r.MaxStuck) {
		r.stop(fmt.Errorf("%w: %d of queue %q are stuck: restart the process", ErrStuck, n, d.Queue))
	}
	go func() {
		err := <-result
		left := r.stuck.Add(-1)
		r.Logger.WarnContext(ctx, "tierq: a stuck handler has returned, and its result is dropped",
			append(about(d), "failed", err != nil, "stuck", left)...)
	}()
}

// about returns the attributes that name a job in the log.
func about(d *client.Delivery) []any {
	kind := d.Header(KindHeader)
	return []any{"queue", d.Queue, "group", d.Group, "kind", kind[:min(len(kind), MaxKindBytes)],
		"partition", d.Partition, "address", d.Address, "attempt", d.Attempt}
}
