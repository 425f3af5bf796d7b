package node

import (
	"context"

	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// groupHolds implements api.GroupHolds.
type groupHolds struct{ n *Node }

func (h groupHolds) List(ctx context.Context, r api.ListHolds) ([]*tierqv1.Hold, uint64, error) {
	g, err := h.n.atHome(ctx, r.Queue, r.Partition, r.Group)
	if err != nil {
		return nil, 0, err
	}
	return g.Holds(r)
}

func (h groupHolds) Lift(ctx context.Context, r api.LiftHolds) (*tierqv1.LiftHoldsResponse, error) {
	g, err := h.n.atHome(ctx, r.Queue, r.Partition, r.Group)
	if err != nil {
		return nil, err
	}
	return g.LiftHolds(ctx, r)
}
