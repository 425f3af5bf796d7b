package client

import (
	"context"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// ListQueueStats returns a page of queues with their figures, as the hosts have reported them in the last seconds.
func (c *Client) ListQueueStats(ctx context.Context,
	req *tierqv1.ListQueueStatsRequest) (*tierqv1.ListQueueStatsResponse, error) {
	list := func(a *apis) method[tierqv1.ListQueueStatsRequest, tierqv1.ListQueueStatsResponse] {
		return a.monitor().ListQueueStats
	}
	return call(ctx, c, read(route{}), list, req)
}
