package catalog

import (
	"cmp"

	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/queue/code"
)

// DefaultTenantPartitions bounds the partitions of a tenant that has no such quota of its own. The default tenant is
// bounded by its hosts alone. Part of the catalog's behaviour at LevelLimits.
const DefaultTenantPartitions = 512

// DefaultColdTenantPartitions takes the place of DefaultTenantPartitions at LevelCold.
const DefaultColdTenantPartitions = 16_384

// Limits are the quotas of a tenant for which 0 means a default. They need LevelLimits. The catalog enforces
// MaxPartitions, and the hosts enforce the others.
type Limits struct {
	MaxPartitions, MaxGroups, MaxLeases, MaxStreams uint32
}

const limitsBytes = 4 * 4

func (e *encoder) limits(l Limits) {
	e.u32(l.MaxPartitions)
	e.u32(l.MaxGroups)
	e.u32(l.MaxLeases)
	e.u32(l.MaxStreams)
}

// limits reads limits that are not all defaults: those are never written.
func (d *decoder) limits() Limits {
	l := Limits{MaxPartitions: d.u32(), MaxGroups: d.u32(), MaxLeases: d.u32(), MaxStreams: d.u32()}
	if l == (Limits{}) {
		d.err = errMalformed
	}
	return l
}

// tenantLimits returns the limits that are not all defaults, by tenant id.
func (d *data) tenantLimits() map[uint64]Limits {
	out := map[uint64]Limits{}
	for id, t := range d.tenants.Scan {
		if t.Limits != (Limits{}) {
			out[id] = t.Limits
		}
	}
	return out
}

// tenantLimits reads the section of limits into the tenants of out.
func (d *decoder) tenantLimits(out *data) {
	all := map[uint64]Limits{}
	unlist(d, 8+limitsBytes, all, func() (uint64, Limits) { return d.u64(), d.limits() })
	for id, l := range all {
		t, ok := out.tenants.Get(id)
		if !ok {
			d.err = errMalformed
			return
		}
		t.Limits = l
		out.setTenant(t)
	}
}

// PartitionLimit returns how many partitions the tenant's queues may have together below LevelCold; 0: no bound.
func (t Tenant) PartitionLimit() uint32 { return t.partitionLimit(DefaultTenantPartitions) }

// PartitionLimit returns how many partitions a tenant's queues may have together; 0: no bound.
func (v *View) PartitionLimit(t Tenant) uint32 { return v.d.partitionLimit(t) }

func (d *data) partitionLimit(t Tenant) uint32 {
	if d.reached(LevelCold) {
		return t.partitionLimit(DefaultColdTenantPartitions)
	}
	return t.PartitionLimit()
}

// maxLoad is the number of replicas from which a host gets no further ones.
func (d *data) maxLoad() int {
	if d.reached(LevelCold) {
		return MaxColdReplicasPerHost
	}
	return MaxReplicasPerHost
}

func (t Tenant) partitionLimit(byDefault uint32) uint32 {
	if t.Name == DefaultTenant || t.Name == StagingTenant {
		return t.Limits.MaxPartitions
	}
	return cmp.Or(t.Limits.MaxPartitions, byDefault)
}

// PartitionsOf counts the partitions of a tenant's queues, with those that the queues are growing by.
func (v *View) PartitionsOf(tenant string) uint32 {
	return v.d.partitionsOf(cmp.Or(tenant, DefaultTenant))
}

// MayOwn returns a *code.Error if the tenant does not exist, or may not have so many more queues and partitions.
// A number that is not positive passes, so a tenant above its quota can still replace a queue.
func (v *View) MayOwn(tenant string, queues, partitions int) error {
	if r := v.d.mayOwn(cmp.Or(tenant, DefaultTenant), queues, partitions); r != nil {
		return code.New(r.code, "%s", r.detail)
	}
	return nil
}

func (d *data) partitionsOf(tenant string) uint32 {
	n := d.owned.at(tenant).partitions
	for id, g := range d.growths.Scan {
		if q, _ := d.queueByID(id); q.Tenant == tenant && !g.Opened {
			n += len(g.Shards)
		}
	}
	return uint32(n)
}

func (d *data) shardCount(q Queue) int {
	if g := d.growths.at(q.ID); !g.Opened {
		return len(q.Shards) + len(g.Shards)
	}
	return len(q.Shards)
}

func (d *data) mayOwn(tenant string, queues, partitions int) *refusal {
	t, ok := d.tenant(tenant)
	if !ok {
		return noTenant(tenant)
	}
	if queues > 0 && t.MaxQueues != 0 && int(d.queuesOf(tenant))+queues > int(t.MaxQueues) {
		need := uint64(d.queuesOf(tenant)) + uint64(queues)
		return refuse(code.LimitReached, "tenant %s may have %d queues: delete one, or raise the quota with %s",
			tenant, t.MaxQueues, advice.RaiseQuota(tenant, "max-queues", uint64(t.MaxQueues), need))
	}
	if limit := int(d.partitionLimit(t)); partitions > 0 && limit != 0 {
		if have := int(d.partitionsOf(tenant)); have+partitions > limit {
			return refuse(code.LimitReached, "partitions: tenant %s has %d and may have %d, so %d more do not fit: "+
				"delete a queue, or raise the quota with %s", tenant, have, limit, partitions,
				advice.RaiseQuota(tenant, "max-partitions", uint64(limit), uint64(have+partitions)))
		}
	}
	return nil
}

// withinLimits is mayOwn for the commands that check quotas only from LevelLimits on.
func (d *data) withinLimits(tenant string, queues, partitions int) *refusal {
	if d.level < LevelLimits {
		return nil
	}
	return d.mayOwn(tenant, queues, partitions)
}

func noTenant(name string) *refusal {
	return refuse(code.NotPermitted, "%s", advice.NoTenant(clip(name)))
}
