package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"runtime/debug"
	"sync/atomic"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/internal/failure"
	"github.com/tierq/tierq/queue/client/internal/outcome"
)

// run is one call of Worker.Run.
type run struct {
	Worker
	client   *client.Client
	routes   map[string]Route
	serving  context.Context // ends at the stop
	stop     context.CancelCauseFunc
	stuck    atomic.Int64
	unstuck  chan struct{}        // one token: stuck has fallen
	keyOrder atomic.Pointer[bool] // nil until the fleet has told
	warned   atomic.Int64         // the Unix minute of the last warning about an unknown kind
}

func newRun(serving context.Context, w Worker, c *client.Client, stop context.CancelCauseFunc) *run {
	r := &run{
		Worker: w, client: c, routes: map[string]Route{}, serving: serving, stop: stop, unstuck: make(chan struct{}, 1),
	}
	for _, route := range w.Routes {
		route.timeout = cmp.Or(route.timeout, w.Timeout)
		r.routes[route.kind] = route
	}
	return r
}

// report is the outermost Middleware, so it logs and describes the result that settles the job, and adds the policy of
// the job's kind.
func (r *run) report(next client.Handler) client.Handler {
	return func(ctx context.Context, d *client.Delivery) error {
		route := r.routes[d.Header(KindHeader)]
		if route.isLastAttempt(d) {
			ctx = outcome.WithLastAttempt(ctx)
		}
		err := next(ctx, d)
		if err == nil {
			return nil
		}
		detailed := client.WithDetail(err, failure.Detail(err, route.source))
		if !outcome.Of(ctx, err).Failed() {
			return detailed
		}
		r.Logger.WarnContext(ctx, "tierq: a job has failed", append(about(d), "error", outcome.Text(err))...)
		return r.withRetry(ctx, route, d, detailed)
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
		if minute := time.Now().Unix() / 60; r.warned.Swap(minute) != minute {
			r.Logger.WarnContext(ctx, "tierq: a job of an unknown kind waits for another worker", about(d)...)
		}
		reason := fmt.Sprintf("unknown kind %.128q", kind)
		return &client.Unhandled{Reason: reason, Delay: r.UnknownKindDelay, GiveUpAfter: r.UnknownKindTimeout}
	}
	if err := route.refuseUsedUp(d); err != nil {
		return err
	}
	t, err := r.awaitTurn(ctx, d)
	if err != nil {
		return err
	}
	return r.excuse(r.limit(ctx, route, d, t))
}

// excuse turns a failure during a stop into a release. Consume would do the same, but middleware must see the outcome.
// The stop's signal may reach a handler's child process first, so such a failure waits for the stop.
func (r *run) excuse(err error) error {
	if err == nil || r.Consume.StopGrace < 0 || !isPlain(err) {
		return err
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && (exit.ExitCode() < 0 || exit.ExitCode() > 128) {
		select {
		case <-r.serving.Done():
		case <-time.After(r.Consume.StopGrace):
		}
	}
	if r.serving.Err() != nil {
		return fmt.Errorf("%w: %w", outcome.ErrStopping, err)
	}
	return err
}

// isPlain reports whether err leaves it to the group's policy what becomes of the job.
func isPlain(err error) bool {
	_, putOff := errors.AsType[*client.NackAfter](err)
	return !putOff && outcome.Of(context.Background(), err) == outcome.Nack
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
		case o.job == mine.job: // Waiting here would take a handler's place from other jobs.
			delay := min(max(time.Since(o.since)/4, time.Second), time.Minute)
			return nil, &client.Unhandled{Reason: "an earlier run of the job has not ended", Delay: delay}
		case patience == nil: // This job is not at fault, so it must not lose attempts.
			r.Logger.WarnContext(ctx, "tierq: a job waits for a stuck handler of its key", about(d)...)
			patience = time.After(r.Consume.DrainTimeout)
		}
		select {
		case <-o.changed:
		case <-ctx.Done():
			return nil, client.ErrRelease
		case <-r.serving.Done():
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
	go r.call(ctx, route.handler, d, result)
	returned, err := await(ctx, result)
	if returned {
		turns.end(t, err == nil, ctx.Err() != nil)
	} else {
		r.abandon(ctx, d, t, result)
		err = errors.New("the handler ignores its context")
	}
	if err == nil || late == nil || context.Cause(ctx) != late {
		return err
	}
	err = fmt.Errorf("%w: %w", late, err)
	if cause := context.Cause(r.serving); isPlain(err) && (cause == nil || errors.Is(cause, ErrStuck)) {
		// A stop for stuck handlers must not excuse their jobs, which would end one worker after the other for ever.
		return &client.NackAfter{Delay: -1, Err: err}
	}
	return err
}

// await returns a handler's result, unless the handler is stuck.
func await(ctx context.Context, result <-chan error) (returned bool, _ error) {
	select {
	case err := <-result:
		return true, err
	case <-ctx.Done():
	}
	select {
	case err := <-result:
		return true, err
	case <-time.After(stuckAfter):
		return false, nil
	}
}

// call sends exactly one result, however the handler ends. Consume cannot recover a panic of this goroutine.
func (r *run) call(ctx context.Context, handler client.Handler, d *client.Delivery, result chan<- error) {
	var err error
	returned := false
	defer func() {
		if !returned {
			err = failure.Crashed("handler", recover())
			r.Logger.ErrorContext(ctx, "tierq: a handler did not return",
				append(about(d), "reason", outcome.Text(err), "stack", string(debug.Stack()))...)
		}
		result <- err
	}()
	err = handler(ctx, d)
	returned = true
}

// about returns the attributes that name a job in the log.
func about(d *client.Delivery) []any {
	kind := d.Header(KindHeader)
	return []any{"job", d.ID(), "queue", d.Queue, "group", d.Group, "kind", kind[:min(len(kind), MaxKindBytes)],
		"partition", d.Partition, "address", d.Address, "attempt", d.Attempt}
}
