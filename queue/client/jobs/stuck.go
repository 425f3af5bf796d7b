package jobs

import (
	"context"
	"fmt"
	"time"

	"github.com/tierq/tierq/queue/client"
)

// stuckAfter is how long a handler may take to return after its context has ended.
const stuckAfter = time.Second

// abandon counts a handler as stuck until its result comes, and finishes the job if that result is a success.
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
		what, fields := "its error is dropped", append(about(d), "failed", err != nil)
		if err == nil {
			what = "its job is finished"
			late := client.AckOptions{Late: true}
			if _, err := r.client.AckWith(context.WithoutCancel(ctx), r.Queue, r.Group, late, d.Receipt); err != nil {
				what, fields = "its job could not be finished", append(fields, "error", err.Error())
			}
		}
		turns.end(t, err == nil, true)
		r.Logger.WarnContext(ctx, "tierq: a stuck handler has returned, and "+what,
			append(fields, "stuck", r.stuck.Add(-1))...)
		select {
		case r.unstuck <- struct{}{}:
		default:
		}
	}()
}

// awaitStuck gives the stuck handlers the rest of the drain, because their successes still count.
func (r *run) awaitStuck(until time.Time) {
	for over := time.After(time.Until(until)); r.stuck.Load() > 0; {
		select {
		case <-r.unstuck:
		case <-over:
			return
		}
	}
}
