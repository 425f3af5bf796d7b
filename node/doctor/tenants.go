package doctor

import (
	"fmt"

	"github.com/tierq/tierq/internal/advice"
)

import tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"

// Tenants checks the tenants' use of their quotas.
func (e *Examination) Tenants(ts []*tierqv1.Tenant) {
	e.manyTenants = len(ts) > 1
	for _, t := range ts {
		if used := max(t.ChargedBytes, t.StoredBytes); t.MaxBytes > 0 {
			if f := e.unless(used < t.MaxBytes, tenantFull, ofTenant(t.Name)); f != nil {
				f.names.flags = fmt.Sprint("--max-bytes ", 2*used)
				f.say("its queues store %d bytes of %d, so publishes are refused: %s, or raise the quota with %s",
					used, t.MaxBytes, advice.FreeQuota(t.StoredBytes, used),
					advice.RaiseQuota(t.Name, "max-bytes", used, 0))
			}
		}
		e.quota(t.Name, "partitions", t.Partitions)
		e.quota(t.Name, "groups", t.Groups)
		e.quota(t.Name, "leases", t.Leases)
		e.quota(t.Name, "streams", t.Streams)
	}
}

// quota warns from 90 % of a quota.
func (e *Examination) quota(tenant, what string, q *tierqv1.QuotaUse) {
	if q.GetLimit() == 0 {
		return
	}
	if f := e.unless(10*uint64(q.Used) < 9*uint64(q.Limit), quotaScarce, ofTenant(tenant)); f != nil {
		most := uint64(max(q.Used, q.Limit))
		f.names.flags = fmt.Sprintf("--max-%s %d", what, 2*most)
		f.say("%d of %d %s are in use: raise the quota with %s",
			q.Used, q.Limit, what, advice.RaiseQuota(tenant, "max-"+what, most, 0))
	}
}
