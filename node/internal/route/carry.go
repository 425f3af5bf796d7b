package route

import (
	"context"
	"time"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/queue/code"
)

const (
	// carryFor bounds the repeats of Carry. A host that has not handed over takes a second to close its ports, and an
	// election follows.
	carryFor = 3 * time.Second
	// The pause before a repeat begins at firstCarryPause, and doubles up to longestCarryPause.
	firstCarryPause   = time.Millisecond
	longestCarryPause = 100 * time.Millisecond
)

// Carry is All for a call that follows a leader. If the host that the call was forwarded to has handed over or stops,
// the call begins again at this host. Only a refusal with effect none is repeated, for carryFor or half of the caller's
// time at most.
func Carry[Req, Resp any](ctx context.Context, r *Router, m *Req, spread Spread[Req, Resp],
	local func() (*Resp, error)) (*connect.Response[Resp], error) {
	var end time.Time
	for pause := firstCarryPause; ; pause = min(2*pause, longestCarryPause) {
		var here error
		out, err := All(ctx, r, m, spread, func() (out *Resp, err error) {
			out, here = local()
			return out, here
		})
		if err == nil || here == nil || r.Peer == nil || !leaderMoved(r.PlaceOf(here), err) {
			return out, err
		}
		if end.IsZero() {
			end = time.Now().Add(carryTime(ctx))
		}
		if time.Now().After(end) {
			return nil, err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return nil, err
		}
	}
}

func carryTime(ctx context.Context) time.Duration {
	if end, ok := ctx.Deadline(); ok {
		return min(carryFor, time.Until(end)/2)
	}
	return carryFor
}

// leaderMoved says whether a call that was forwarded to a place has failed only because the leader is no longer there.
func leaderMoved(to Place, err error) bool {
	e := apierror.Of(err)
	if to.Host == 0 || e.Effect != code.EffectNone {
		return false
	}
	// An older version answers NO_LEADER during a hand-over. This host's replica, which has named the leader, soon
	// knows whether there is none. A host without a replica would delay every call to a partition that has no quorum.
	return code.Is(e, code.StaleLeader, code.NotReplica, code.ShuttingDown, code.Unavailable) ||
		e.Code == code.NoLeader && code.Is(to.Refusal, code.StaleLeader)
}
