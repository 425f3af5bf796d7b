package client

import (
	"context"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// ChangeLayout gives a queue another number of full replicas and witnesses, cancels that, or forecasts it. The fleet
// goes on without the caller. A nil change only tells how much is left; the change is done when PartitionsLeft is 0.
func (c *Client) ChangeLayout(ctx context.Context, queue string,
	change *tierqv1.LayoutChange) (*tierqv1.ChangeLayoutResponse, error) {
	stub := func(a *apis) method[tierqv1.ChangeLayoutRequest, tierqv1.ChangeLayoutResponse] {
		return a.layout().ChangeLayout
	}
	return call(ctx, c, layoutCall(change), stub, &tierqv1.ChangeLayoutRequest{Queue: queue, Change: change})
}

// ChangeFleetLayout is ChangeLayout for all queues of all tenants, and for new queues. The call takes an operator.
func (c *Client) ChangeFleetLayout(ctx context.Context,
	change *tierqv1.LayoutChange) (*tierqv1.ChangeLayoutResponse, error) {
	stub := func(a *apis) method[tierqv1.ChangeFleetLayoutRequest, tierqv1.ChangeLayoutResponse] {
		return a.layout().ChangeFleetLayout
	}
	return call(ctx, c, layoutCall(change), stub, &tierqv1.ChangeFleetLayoutRequest{Change: change})
}

func layoutCall(change *tierqv1.LayoutChange) how {
	if change == nil || change.DryRun {
		return read(route{})
	}
	return write(true)
}

// PauseRepair keeps the fleet from making a silent host's replicas anew for d from now; 0 ends the pause. The call
// takes an operator.
func (c *Client) PauseRepair(ctx context.Context, host uint64, d time.Duration) (*tierqv1.PauseRepairResponse, error) {
	stub := func(a *apis) method[tierqv1.PauseRepairRequest, tierqv1.PauseRepairResponse] {
		return a.layout().PauseRepair
	}
	request := &tierqv1.PauseRepairRequest{Host: host, ForMs: uint64(d.Milliseconds()), Cancel: d == 0}
	return call(ctx, c, write(true), stub, request)
}
