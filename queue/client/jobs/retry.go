package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/internal/failure"
)

// WithAttempts returns the route with a limit of attempts of its own. The failure of attempt n makes the job a dead
// letter. The group's limit still holds, so n can only lower it. 0 leaves the limit to the group.
func (r Route) WithAttempts(n int) Route {
	r.attempts = n
	return r
}

// WithBackoff returns the route with pauses of its own, in place of the group's backoff. The first delay follows the
// first failure, and the last delay repeats. A [client.NackAfter] keeps its own delay.
func (r Route) WithBackoff(delays ...time.Duration) Route {
	delays = slices.Clone(delays)
	r.backoff = func(attempt int) time.Duration { return delays[min(max(attempt, 1), len(delays))-1] }
	r.badBackoff = nil
	if len(delays) == 0 || slices.Min(delays) < 0 {
		r.badBackoff = errors.New("the backoff has no delay, or one below 0: give WithBackoff delays of 0 or more")
	}
	return r
}

// WithBackoffFunc is WithBackoff with a function of the attempt that has failed, which counts from 1. The group's
// backoff applies if the result is below 0, or if the function panics. The function must be safe for concurrent use.
func (r Route) WithBackoffFunc(backoff func(attempt int) time.Duration) Route {
	r.backoff, r.badBackoff = backoff, nil
	if backoff == nil {
		r.badBackoff = errors.New("the backoff is nil: give WithBackoffFunc a function")
	}
	return r
}

func (r Route) isLastAttempt(d *client.Delivery) bool {
	return r.attempts > 0 && int(d.Attempt) >= r.attempts
}

// refuseUsedUp rejects a job that has used the route's attempts without a reject, as leases that run out can.
func (r Route) refuseUsedUp(d *client.Delivery) error {
	if r.attempts == 0 || int(d.Attempt) <= r.attempts {
		return nil
	}
	return &client.Reject{Reason: fmt.Sprintf("the job has used all %d attempts of its kind; the last failure was: %s",
		r.attempts, d.LastFailure)}
}

// withRetry adds the route's policy to the error of a failed job.
func (r *run) withRetry(ctx context.Context, route Route, d *client.Delivery, err error) error {
	switch {
	case route.isLastAttempt(d):
		return &failure.Retry{Err: err, Last: true}
	case route.backoff != nil && leavesDelay(err):
		return &failure.Retry{Err: err, Delay: r.delayAfter(ctx, route, d)}
	}
	return err
}

// leavesDelay reports whether err asks for a nack, and names no delay.
func leavesDelay(err error) bool {
	after, putOff := errors.AsType[*client.NackAfter](err)
	return isPlain(err) || putOff && after.Delay < 0
}

// delayAfter returns the route's pause after d has failed, or a value below 0 for the group's.
func (r *run) delayAfter(ctx context.Context, route Route, d *client.Delivery) (delay time.Duration) {
	defer func() {
		if cause := recover(); cause != nil {
			r.Logger.ErrorContext(ctx, "tierq: a backoff function has panicked, so the group's backoff applies",
				append(about(d), "reason", failure.Line(fmt.Sprint(cause)))...)
			delay = -1
		}
	}()
	return route.backoff(int(d.Attempt))
}
