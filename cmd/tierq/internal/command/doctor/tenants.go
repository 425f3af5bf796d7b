package doctor

import (
	"cmp"
	"context"
	"fmt"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/internal/definitions"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// examineFleet runs the checks that concern no particular queue, and returns the tenants whose queues must be examined.
// The name "" stands for the token's own tenant, if the host is too old to report that tenant's name.
func examineFleet(ctx context.Context, a *cli.App, c *client.Client, d *examination, allQueues bool) ([]string, error) {
	st, err := examineHosts(ctx, a, c, d)
	if err != nil {
		return nil, err
	}
	examineConfigs(ctx, a, c, d)
	ctx, cancel := context.WithTimeout(ctx, a.TimeoutOr(2*queueTimeout))
	defer cancel()
	if l, err := c.ListHosts(ctx); err == nil {
		d.Hosts(l)
		for _, lag := range l.GetStandby().GetHosts() {
			a.Note(fmt.Sprintf("standby host %d is %ds behind; log entries that it lacks: %d", lag.Host,
				lag.LagMs/1000, lag.LagEntries))
		}
	} else if !code.Is(err, code.NotPermitted) && !code.Is(err, code.Malformed) {
		d.Stalled(func() { d.check("replicas", "", false, resultWarn, "moves and clocks are left out: %v", err) })
	}
	own := cmp.Or(a.Tenant, st.Tenant)
	listing, done := d.withGrace(ctx, !d.CatalogLed(st))
	tenants, err := c.ListTenants(listing)
	done()
	d.Tenants(tenants)
	switch {
	case code.Is(err, code.NotPermitted):
		a.Note("only the token's tenant is examined: other tenants, quotas, clocks and replica moves are left " +
			"out, because they require an operator's token")
		if d.grants = definitions.GrantsOf(ctx, c); d.grants != "" {
			a.Note("only the queues of the token's grants are examined: checking their groups requires the role " +
				"consume, and comparing their replicas requires admin")
		}
	case !allQueues:
	case err != nil:
		d.Stalled(func() {
			d.check("tenants", "", false, resultWarn, "other tenants are left out, as they cannot be listed: %v", err)
		})
	case a.Tenant == "":
		d.AllTenants = true
		var names []string
		for _, t := range tenants {
			if d.check("tenants", t.Name, true, "", ""); t.Queues > 0 {
				names = append(names, t.Name)
			}
		}
		return names, nil
	case len(tenants) > 1:
		if err := a.CheckTenant(ctx, c); err != nil {
			return nil, err
		}
		a.Note(fmt.Sprintf("only tenant %s is examined, and the queues of %d other tenants are left out: "+
			"name no tenant to examine all", own, len(tenants)-1))
	}
	return []string{own}, nil
}
