package doctor

import (
	"context"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// maxColdRead is how many cold queues the doctor still reads itself.
const maxColdRead = 100

// examineCold takes the findings about many cold queues from a host's survey, and returns whether it did. Otherwise
// cold queues are to be read like all others.
func examineCold(ctx context.Context, a *cli.App, c *client.Client, d *examination) bool {
	ctx, cancel := context.WithTimeout(ctx, a.TimeoutOr(queueTimeout))
	defer cancel()
	o, err := c.Overview(ctx, &tierqv1.OverviewRequest{AllTenants: d.AllTenants, OnlyCold: true})
	if err != nil || o.GetQueues().GetCold() <= maxColdRead {
		return false
	}
	d.Times(int(o.Queues.Cold), func() { d.check("cold-queues", "", true, "", "") })
	d.Cold(o)
	return true
}
