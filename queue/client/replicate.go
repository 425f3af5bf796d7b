package client

import (
	"context"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// Replicate gives the queues of a single server their other replicas, once the other hosts have joined. The fleet goes
// on without the caller; repeat the call until PartitionsLeft is 0. The call takes an operator.
func (c *Client) Replicate(ctx context.Context, dryRun bool) (*tierqv1.ReplicateResponse, error) {
	stub := func(a *apis) method[tierqv1.ReplicateRequest, tierqv1.ReplicateResponse] {
		return a.replication().Replicate
	}
	return call(ctx, c, write(true), stub, &tierqv1.ReplicateRequest{DryRun: dryRun})
}
