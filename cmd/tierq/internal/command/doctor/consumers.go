package doctor

import (
	"context"
	"slices"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// statsPage is the largest page of ListQueueStats.
const statsPage = 200

// examineConsumers reports the backlogs without a consumer in the named queues of c's tenant, or in all of its queues
// if names is empty. Dead-letter queues are left out, because their messages wait for a person. The check is skipped if
// the host gives no survey: the other checks then say what is wrong with the fleet.
func examineConsumers(ctx context.Context, a *cli.App, c *client.Client, d *examination, names []string) {
	ctx, cancel := context.WithTimeout(ctx, a.TimeoutOr(queueTimeout))
	defer cancel()
	req := &tierqv1.ListQueueStatsRequest{View: tierqv1.QueueView_QUEUE_VIEW_NO_CONSUMER, Sort: "name", Limit: statsPage}
	for more := true; more; req.Offset += statsPage {
		res, err := c.ListQueueStats(ctx, req)
		for _, q := range res.GetQueues() {
			if len(names) == 0 || slices.Contains(names, q.Name) {
				d.Consumers(a.Tenant, q)
			}
		}
		more = err == nil && req.Offset+statsPage < res.Matched
	}
}
