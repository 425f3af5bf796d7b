package doctor

import tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"

// Tenants checks the tenants' use of their quotas.
func (e *Examination) Tenants(ts []*tierqv1.Tenant) {
	for _, t := range ts {
		if used := max(t.ChargedBytes, t.StoredBytes); t.MaxBytes > 0 {
			if f := e.unless(used < t.MaxBytes, tenantFull, ofTenant(t.Name)); f != nil {
				f.say("its queues store %d bytes of %d, so publishes are refused: consume, purge, or raise the quota",
					used, t.MaxBytes)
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
		f.say("%d of %d %s are in use: raise the quota with `tierq tenant put %s --max-%s`",
			q.Used, q.Limit, what, tenant, what)
	}
}
