package client

import (
	"context"
	"errors"

	"github.com/tierq/tierq/queue/code"
)

// isCancelled reports whether the caller has cancelled ctx. The client itself cancels its own contexts with a cause: a
// deadline, or that the client is closed.
func isCancelled(ctx context.Context) bool {
	cause := context.Cause(ctx)
	return ctx.Err() == context.Canceled && !errors.Is(cause, context.DeadlineExceeded) && code.Of(cause) == nil
}

// cancelled is the error of a call that its caller has cancelled. last is how the call had fared until then, or nil. An
// unknown outcome keeps its usual code, because programs look for that code.
func cancelled(ctx context.Context, last *code.Error, maybe bool) *code.Error {
	if last != nil && last.Code == code.Cancelled && !maybe {
		return last
	}
	e := &code.Error{Code: code.Cancelled, Effect: code.EffectNone, Text: "the call was cancelled: it had no effect"}
	if maybe {
		e = code.Maybe(code.QuorumLost, nil, "the call was cancelled before its answer: the outcome is unknown")
	}
	e.Cause = errors.Join(context.Canceled, context.Cause(ctx))
	if last != nil && last.Code != code.Cancelled && last.Code != code.DeadlineExceeded && last.Code != code.QuorumLost {
		e.Text, e.Cause = e.Text+"; its last try said: "+last.Error(), errors.Join(e.Cause, last)
	}
	return e
}

// cancelledPublish rewords the results of a cancelled publish that would have been tried further.
func cancelledPublish(ctx context.Context, rs []Published) ([]Published, error) {
	var from, to *code.Error // Most messages share one error.
	for i := range rs {
		e := rs[i].Err
		if e == nil || e.Code.Info().Class != code.ClassTransient {
			continue
		}
		if e != from {
			from, to = e, cancelled(ctx, e, e.Effect == code.EffectMaybe)
		}
		rs[i].Err = to
	}
	return rs, firstError(rs)
}

// waitEnded is the error of a wait for publishes that ctx has ended. The publishes are not taken back.
func waitEnded(ctx context.Context, what string) *code.Error {
	how := "ran out of time"
	if isCancelled(ctx) {
		how = "was cancelled"
	}
	return code.Maybe(code.QuorumLost, ctx.Err(), "the wait %s: %s", how, what)
}
