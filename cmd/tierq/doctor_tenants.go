package main

import (
	"cmp"
	"context"
	"fmt"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// examineWhole checks what belongs to no queue, and returns the tenants whose queues are to be examined. The tenant ""
// is the token's, at a host that is too old to name it.
func (a *app) examineWhole(ctx context.Context, c *client.Client, d *doctor, allQueues bool) ([]string, error) {
	st, err := c.FleetStatus(ctx)
	if err != nil {
		return nil, err
	}
	d.hosts = st.Hosts
	d.examineFleet(st)
	d.examineAPIAddresses(st.Hosts)
	a.examineFiles(ctx, d, st)
	if l, err := c.ListHosts(ctx); err == nil { // it takes an operator
		d.examineMoves(l.Moves)
		d.examineClocks(l.Hosts)
		d.examineHostAddresses(l.Hosts)
	}
	own := cmp.Or(a.auth.tenant, st.Tenant)
	listing, done := d.patience(ctx, st.CatalogLeaderHost == 0 || isSilent(st.Hosts, st.CatalogLeaderHost))
	tenants, err := c.ListTenants(listing)
	done()
	d.examineTenants(tenants)
	switch {
	case code.Is(err, code.NotPermitted):
		a.complain("only the token's tenant is examined: other tenants, quotas, clocks and moves of replicas " +
			"are left out, because they take an operator's token")
	case !allQueues:
	case err != nil:
		d.check("tenants", "", false, resultWarn, "other tenants are left out, as they cannot be listed: %v", err)
	case a.auth.tenant == "":
		d.wholeFleet = true
		var names []string
		for _, t := range tenants {
			if d.check("tenants", t.Name, true, "", ""); t.Queues > 0 {
				names = append(names, t.Name)
			}
		}
		return names, nil
	case len(tenants) > 1:
		if err := a.checkTenant(ctx, c); err != nil {
			return nil, err
		}
		a.complain(fmt.Sprintf("only tenant %s is examined, and the queues of %d other tenants are left out: "+
			"name no tenant to examine all", own, len(tenants)-1))
	}
	return []string{own}, nil
}

func (d *doctor) examineTenants(ts []*tierqv1.Tenant) {
	for _, t := range ts {
		if used := max(t.ChargedBytes, t.StoredBytes); t.MaxBytes > 0 {
			d.check("tenant-bytes", t.Name, used < t.MaxBytes, resultWarn, "its queues store %d bytes of %d, "+
				"so publishes are refused: consume, purge, or raise the quota", used, t.MaxBytes)
		}
		d.examineQuota(t.Name, "partitions", t.Partitions)
		d.examineQuota(t.Name, "groups", t.Groups)
		d.examineQuota(t.Name, "leases", t.Leases)
		d.examineQuota(t.Name, "streams", t.Streams)
	}
}

// examineQuota warns from 90 % of a quota.
func (d *doctor) examineQuota(tenant, what string, q *tierqv1.QuotaUse) {
	if q.GetLimit() > 0 {
		d.check("tenant-quotas", tenant, 10*uint64(q.Used) < 9*uint64(q.Limit), resultWarn,
			"%d of %d %s are in use: raise the quota with `tierq tenant put %s --max-%s`",
			q.Used, q.Limit, what, tenant, what)
	}
}
