package client

import (
	"context"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// ListHolds returns one page of a group's holds. A page may be empty: go on from NextPartition and NextPosition unless
// that position is 0.
func (c *Client) ListHolds(ctx context.Context, req *tierqv1.ListHoldsRequest) (*tierqv1.ListHoldsResponse, error) {
	stub := func(a *apis) method[tierqv1.ListHoldsRequest, tierqv1.ListHoldsResponse] { return a.hold().ListHolds }
	res, err := call(ctx, c, read(route{}), stub, req)
	return res, orOlderHost(err, "list of holds")
}

// LiftHolds ends holds early. The released messages keep their own delays, which a retry by ActOnMessages ends. After
// any error the call may be repeated. The answer misses what a failed try has lifted.
func (c *Client) LiftHolds(ctx context.Context, req *tierqv1.LiftHoldsRequest) (*tierqv1.LiftHoldsResponse, error) {
	stub := func(a *apis) method[tierqv1.LiftHoldsRequest, tierqv1.LiftHoldsResponse] { return a.hold().LiftHolds }
	res, err := call(ctx, c, write(true), stub, req)
	return res, orOlderHost(err, "call that lifts holds")
}
