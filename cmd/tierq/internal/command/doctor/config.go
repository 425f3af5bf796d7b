package doctor

import (
	"context"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// examineConfigs records the warnings that each host reports about its own configuration. The warnings come from a
// survey of the hosts, which also covers the witnesses. Only an operator's token receives them.
func examineConfigs(ctx context.Context, a *cli.App, c *client.Client, d *examination) {
	ctx, cancel := context.WithTimeout(ctx, a.TimeoutOr(queueTimeout))
	defer cancel()
	o, err := c.Overview(ctx, &tierqv1.OverviewRequest{OnlyCold: true})
	// An older host that lacks this call answers with Malformed.
	if err != nil && !code.Is(err, code.NotPermitted) && !code.Is(err, code.Malformed) {
		d.Stalled(func() { d.check("config", "", false, resultWarn, "the hosts' own warnings are left out: %v", err) })
	}
	for _, h := range o.GetHosts() {
		d.Warnings(h.GetHost().GetId(), h.GetReading().GetWarnings())
	}
}
