package partition

import (
	"context"

	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/home"
)

// Holds returns a page of the group's holds, at its home.
func (g Group) Holds(r api.ListHolds) (holds []*tierqv1.Hold, next uint64, _ error) {
	page, next, err := g.p.keeper.Holds(g.info.Name, r.From, r.Limit)
	for _, h := range page {
		holds = append(holds, &tierqv1.Hold{Key: h.Key, UntilUnixMs: uint64(h.Until), Address: uint64(h.Address)})
	}
	return holds, next, g.p.withHome(g.info.Name, err)
}

// LiftHolds works at the group's home. The group's own hold is lifted apart, so that all partitions count it once.
func (g Group) LiftHolds(ctx context.Context, r api.LiftHolds) (_ *tierqv1.LiftHoldsResponse, err error) {
	var own, keys int
	if r.WholeGroup || r.All {
		own, err = g.p.keeper.LiftHolds(ctx, g.info.Name, home.Lift{Group: true})
	}
	if err == nil && !r.WholeGroup {
		keys, err = g.p.keeper.LiftHolds(ctx, g.info.Name, home.Lift{Key: r.Key, All: r.All})
	}
	out := &tierqv1.LiftHoldsResponse{Keys: uint64(keys), WholeGroup: own > 0}
	if err == nil && r.Refill {
		out.Refilled, err = g.p.keeper.RefillKey(ctx, g.info.Name, r.Key)
	}
	return out, g.p.withHome(g.info.Name, err)
}

// holdOn returns the hold that keeps a key's messages back, or nil. The group's hold hides that of the key.
func (p *Partition) holdOn(group string, key []byte) *tierqv1.Hold {
	t, err := p.keeper.Throttle(group, key)
	if err != nil || t.Limit != home.LimitGroupHold && t.Limit != home.LimitKeyHold {
		return nil // An error means that the home has just moved, which is no reason to fail a finished act.
	}
	if t.Limit == home.LimitGroupHold {
		key = nil
	}
	return &tierqv1.Hold{Key: key, UntilUnixMs: uint64(p.raft.Stamp()) + uint64(t.For.Milliseconds())}
}
