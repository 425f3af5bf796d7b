package partition

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/assign"
	"github.com/tierq/tierq/queue/code"
)

const (
	// leaderlessFor is how long consumers wait at a replica without a leader. An election takes less.
	leaderlessFor = LeaderHold
	// behindFrom is the lag from which an empty answer needs a read of the quorum.
	behindFrom = 500 * time.Millisecond
)

// doubt keeps consumers from waiting at a replica that may no longer know the homes (node/DESIGN.md#unconfirmed-homes).
// The zero value has no doubt. One goroutine calls look; the other methods are safe for concurrent use.
type doubt struct {
	period atomic.Pointer[period]
	behind atomic.Bool // the replica may lack entries although it has a leader

	since time.Time // of the present refusal; zero: there is none
	lag   assign.Lag
}

// period is a time without doubt. Its context ends with the doubt, and has the refusal as its cause.
type period struct {
	ctx context.Context
	end context.CancelCauseFunc
}

func (d *doubt) current() *period {
	for {
		if p := d.period.Load(); p != nil {
			return p
		}
		p := &period{}
		p.ctx, p.end = context.WithCancelCause(context.Background())
		d.period.CompareAndSwap(nil, p)
	}
}

// guard returns a context that also ends when the doubt begins. If it has begun, guard returns the refusal.
func (d *doubt) guard(ctx context.Context) (_ context.Context, done func(), refusal error) {
	p := d.current()
	if p.ctx.Err() != nil {
		return ctx, nil, context.Cause(p.ctx)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(p.ctx, func() { cancel(interrupted{context.Cause(p.ctx)}) })
	return ctx, func() { stop(); cancel(nil) }, nil
}

// interrupted is the cause of a guarded context that the doubt has ended.
type interrupted struct{ error }

// refusalOf returns the refusal if the doubt has ended a guarded context, else nil.
func refusalOf(ctx context.Context) error {
	if cause, ok := errors.AsType[interrupted](context.Cause(ctx)); ok {
		return cause.error
	}
	return nil
}

// open says whether the replica must be looked at again soon.
func (d *doubt) open() bool { return !d.since.IsZero() || d.behind.Load() }

// look takes Fleet.Unconfirmed, and the replicas. leader is the leader's replica and host.
func (d *doubt) look(now time.Time, refusal error, s assign.Shard, leader Replica, fleet Fleet) {
	var lag time.Duration
	own, led := s.Of(s.Self), s.Of(leader.Replica)
	if led.Known {
		lag = d.lag.Take(now, led.Applied, own.Applied)
	}
	// A replica that was cut off is behind until it is seen to be level, or to keep up.
	stays := d.behind.Load() && !d.since.IsZero() && (!led.Known || own.Applied < led.Applied)
	d.behind.Store(refusal != nil || lag >= behindFrom || stays)
	if refusal == nil && lag >= assign.LagFor {
		refusal = fleet.Elsewhere(leader.Host, &code.Error{Code: code.NotReplica, Effect: code.EffectNone,
			RetryAfterMs: 200, Text: "this host's replica is seconds behind its leader: go to the leader's host"})
	}
	p := d.current()
	if refusal == nil {
		if d.since = (time.Time{}); p.ctx.Err() != nil {
			d.period.Store(nil)
		}
		return
	}
	if d.since.IsZero() {
		d.since = now
	}
	if _, elsewhere := errors.AsType[*api.ElsewhereError](refusal); elsewhere || now.Sub(d.since) >= leaderlessFor {
		next := &period{}
		next.ctx, next.end = context.WithCancelCause(context.Background())
		next.end(refusal) // The cause may have changed.
		d.period.Store(next)
		p.end(refusal)
	}
}
