package partition

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/assign"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

const (
	// leaderlessFor is how long consumers wait at a replica without a leader. An election takes less.
	leaderlessFor = LeaderHold
	// behindFrom is the lag from which an empty answer needs a read of the quorum.
	behindFrom = 500 * time.Millisecond
)

// consumerGate keeps consumers from waiting at a replica that may no longer know the homes
// (DESIGN.md#unconfirmed-homes). The zero value is open. One goroutine calls look and unsettled; guard is safe for
// concurrent use.
type consumerGate struct {
	period atomic.Pointer[period]
	behind atomic.Bool // the replica may lack entries although it has a leader

	since time.Time // of the present refusal; zero: there is none
	lag   assign.Lag
	// unsteady says that the replica keeps losing its leader, by watch.
	unsteady bool
	watch    leaderWatch
	// missed is the leader's applied index when the last refusal ended. Up to it, the replica may lack a change of home.
	missed queue.Index
}

// period is a time in which the gate is open. Its context ends with it, and has the refusal as its cause.
type period struct {
	ctx context.Context
	end context.CancelCauseFunc
}

func (g *consumerGate) current() *period {
	for {
		if p := g.period.Load(); p != nil {
			return p
		}
		p := &period{}
		p.ctx, p.end = context.WithCancelCause(context.Background())
		g.period.CompareAndSwap(nil, p)
	}
}

// guard returns a context that also ends when the gate closes. If it is closed, guard returns the refusal.
func (g *consumerGate) guard(ctx context.Context) (_ context.Context, done func(), refusal error) {
	p := g.current()
	if p.ctx.Err() != nil {
		return ctx, nil, context.Cause(p.ctx)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(p.ctx, func() { cancel(interrupted{context.Cause(p.ctx)}) })
	return ctx, func() { stop(); cancel(nil) }, nil
}

// interrupted is the cause of a guarded context that the gate has ended.
type interrupted struct{ error }

// refusalOf returns the refusal if the gate has ended a guarded context, else nil.
func refusalOf(ctx context.Context) error {
	if cause, ok := errors.AsType[interrupted](context.Cause(ctx)); ok {
		return cause.error
	}
	return nil
}

// unsettled says whether the replica must be looked at again soon.
func (g *consumerGate) unsettled() bool { return !g.since.IsZero() || g.behind.Load() }

// look takes Fleet.Unconfirmed, and the replicas. leader is the leader's replica and host.
func (g *consumerGate) look(now time.Time, refusal error, s assign.Shard, leader Replica, fleet Fleet) {
	var lag time.Duration
	own, led := s.Of(s.Self), s.Of(leader.Replica)
	if led.Known {
		lag = g.lag.Take(now, led.Applied, own.Applied)
	}
	refused := !g.since.IsZero()
	if refused && led.Known {
		g.missed = led.Applied
	}
	g.behind.Store(refusal != nil || lag >= behindFrom || own.Applied < g.missed || refused && !led.Known)
	otherLeads := led.Known && led.ID != s.Self && led.Fitness.Serves()
	lost := code.Is(refusal, code.NoLeader)
	g.unsteady = g.watch.unsteady(now, s.Term, lost && otherLeads) && otherLeads
	switch {
	case refusal == nil && lag >= assign.LagFor:
		refusal = toLeader(fleet, leader, "is seconds behind its leader")
	case (refusal == nil || lost) && g.unsteady:
		refusal = toLeader(fleet, leader, "keeps losing contact with its leader")
	}
	p := g.current()
	if refusal == nil {
		if g.since = (time.Time{}); p.ctx.Err() != nil {
			g.period.Store(nil)
		}
		return
	}
	if g.since.IsZero() {
		g.since = now
	}
	if _, elsewhere := errors.AsType[*api.ElsewhereError](refusal); elsewhere || now.Sub(g.since) >= leaderlessFor {
		next := &period{}
		next.ctx, next.end = context.WithCancelCause(context.Background())
		next.end(refusal) // The cause may have changed.
		g.period.Store(next)
		p.end(refusal)
	}
}

// toLeader sends a caller to the leader's host. why says what is wrong with this host's replica.
func toLeader(fleet Fleet, leader Replica, why string) error {
	return fleet.Elsewhere(leader.Host, &code.Error{Code: code.NotReplica, Effect: code.EffectNone, RetryAfterMs: 200,
		Text: "this host's replica " + why + ": go to the leader's host"})
}
