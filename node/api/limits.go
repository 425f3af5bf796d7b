package api

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// The values of Settle.Hold.
const (
	HoldKey   = "key"
	HoldGroup = "group"
)

type removesLimitsKey struct{}

// WithLimitsRemoved makes Backend.ConfigureGroup take a configuration without limits at its word. Otherwise the group
// keeps its limits, so that a program that does not know them cannot erase them.
func WithLimitsRemoved(ctx context.Context) context.Context {
	return context.WithValue(ctx, removesLimitsKey{}, true)
}

// RemovesLimits says whether ctx comes from WithLimitsRemoved.
func RemovesLimits(ctx context.Context) bool { return ctx.Value(removesLimitsKey{}) != nil }

func limitsOf(l *tierqv1.Limits) queue.Limits {
	rate := func(r *tierqv1.Rate) queue.Rate {
		return queue.Rate{Count: r.GetCount(), PeriodMs: r.GetPeriodMs(), Burst: r.GetBurst()}
	}
	return queue.Limits{
		Rate: rate(l.GetRate()), RatePerKey: rate(l.GetRatePerKey()), MaxInFlightPerKey: l.GetMaxInFlightPerKey(),
	}
}

// ProtoLimits returns limits as the API has them, or nil for none.
func ProtoLimits(l queue.Limits) *tierqv1.Limits {
	if l == (queue.Limits{}) {
		return nil
	}
	rate := func(r queue.Rate) *tierqv1.Rate {
		if r == (queue.Rate{}) {
			return nil
		}
		return &tierqv1.Rate{Count: r.Count, PeriodMs: r.PeriodMs, Burst: r.Burst}
	}
	return &tierqv1.Limits{Rate: rate(l.Rate), RatePerKey: rate(l.RatePerKey), MaxInFlightPerKey: l.MaxInFlightPerKey}
}

// wholePolicy returns a stored policy as a change that makes another partition equal, also in having no limits and no
// filter.
func wholePolicy(c *tierqv1.GroupConfig) *tierqv1.GroupConfig {
	c = proto.CloneOf(c)
	c.Limits, c.Filter = cmp.Or(c.Limits, &tierqv1.Limits{}), cmp.Or(c.Filter, &tierqv1.Filter{})
	return c
}

// releaseRequest is what the call and the stream have of a release.
type releaseRequest interface {
	GetDelayMs() uint64
	GetHold() string
	GetUnsent() bool
	GetReason() string
	GetGiveUpAfterMs() uint64
	GetWorker() string
}

// readRelease takes the options of a release. The partition checks the hold, and what depends on the queue.
func (r *Settle) readRelease(m releaseRequest) error {
	r.Delay, r.Hold, r.Unsent = nil, m.GetHold(), m.GetUnsent()
	r.Reason, r.Worker, r.GiveUpAfter = m.GetReason(), m.GetWorker(), *settleDelay(m.GetGiveUpAfterMs())
	switch {
	case r.Kind != SettleRelease && (r.Hold != "" || m.GetDelayMs() != 0):
		return code.New(code.InvalidArgument, "delay_ms, hold: they cannot be combined with at_lease_end or leaving")
	case r.Kind != SettleRelease && r.Reason != "":
		return code.New(code.InvalidArgument, "reason: it cannot be combined with at_lease_end or leaving")
	case r.Reason == "" && r.GiveUpAfter != 0:
		return code.New(code.InvalidArgument, "give_up_after_ms: it bounds releases with a reason: give the reason")
	case m.GetDelayMs() != 0:
		r.Delay = settleDelay(m.GetDelayMs())
	}
	return nil
}
