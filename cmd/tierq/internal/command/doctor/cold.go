package doctor

import (
	"context"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// maxColdRead is the largest number of cold (idle) queues that the doctor reads one by one. If there are more, it uses
// the findings from a host's survey instead, which is the fleet-wide data that the host collects for monitoring.
const maxColdRead = 100

// examineCold takes the findings about cold queues from the fleet-wide data that a host collects for monitoring (its
// survey), if more than maxColdRead queues are cold. It reports whether it did so. If not, the caller must read the
// cold queues like all others.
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
