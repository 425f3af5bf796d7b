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

// Overview returns the hosts, the counts of queues by state, and the findings of the doctor, from a recent survey.
func (c *Client) Overview(ctx context.Context, req *tierqv1.OverviewRequest) (*tierqv1.OverviewResponse, error) {
	overview := func(a *apis) method[tierqv1.OverviewRequest, tierqv1.OverviewResponse] { return a.monitor().Overview }
	return call(ctx, c, read(route{}), overview, req)
}
