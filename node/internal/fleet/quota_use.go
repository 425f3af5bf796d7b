package fleet

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/peer/peerv1"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/partition"
)

// hostUses is what tenants hold in memory, by host id. The entry of a host that did not answer is nil.
type hostUses map[uint64]*peerv1.TenantUseResponse

// askUses asks all full hosts.
func (qs *Quotas) askUses(ctx context.Context, v *catalog.View) hostUses {
	ctx, cancel := partition.Briefly(ctx)
	defer cancel()
	uses := qs.askOthers(ctx, v, &peerv1.TenantUseRequest{})
	uses[qs.id] = qs.use()
	return uses
}

// TenantsHere describes every tenant with this host's use of the quotas that hold on each host.
func (qs *Quotas) TenantsHere(v *catalog.View) []api.TenantInfo {
	return qs.tenantInfos(v, hostUses{qs.id: qs.use()})
}

// quotasOf describes a tenant without its use. alone is the result of defaultIsAlone.
func (qs *Quotas) quotasOf(v *catalog.View, t catalog.Tenant, alone bool) api.TenantInfo {
	limits := qs.bounds.of(t, alone)
	quota := func(set, limit uint32) api.Quota { return api.Quota{Max: set, HasMax: set != 0, Limit: limit} }
	return api.TenantInfo{
		Name: t.Name, MaxQueues: t.MaxQueues, PublishRate: t.PublishRate, MaxBytes: t.MaxBytes,
		Partitions: quota(t.Limits.MaxPartitions, v.PartitionLimit(t)),
		Groups:     quota(t.Limits.MaxGroups, limits.MaxGroups),
		Leases:     quota(t.Limits.MaxLeases, limits.MaxLeases),
		Streams:    quota(t.Limits.MaxStreams, limits.MaxStreams),
	}
}

// tenantInfos describes every tenant. A quota that holds on each host shows the greatest use among the hosts of uses.
func (qs *Quotas) tenantInfos(v *catalog.View, uses hostUses) []api.TenantInfo {
	tenants, age := allTenants(v), time.Duration(0)
	out, alone := make([]api.TenantInfo, len(tenants)), qs.defaultIsAlone(v, tenants)
	for i, t := range tenants {
		info := qs.quotasOf(v, t, alone)
		sum, _ := qs.sumOf(t.Name, age)
		age = time.Second // One look serves all tenants.
		info.Queues, info.StoredBytes, info.ChargedBytes = uint32(v.QueueCount(t.Name)), sum.stored, sum.charged
		info.Partitions.Used = v.PartitionsOf(t.Name)
		for host, use := range uses {
			info.Groups.Used = max(info.Groups.Used, sum.groups[host])
			info.Leases.Used = max(info.Leases.Used, use.GetLeases()[t.Name])
			info.Streams.Used = max(info.Streams.Used, use.GetStreams()[t.Name])
		}
		out[i] = info
	}
	return out
}

var (
	descTenantUsed = prometheus.NewDesc("tierq_tenant_quota_used",
		"The tenant's use of a quota. Every full host shows the whole fleet's queues, partitions and bytes, "+
			"and its own groups, leases and streams.", []string{"tenant", "quota"}, nil)
	descTenantLimit = prometheus.NewDesc("tierq_tenant_quota_limit",
		"The tenant's effective quota; absent if there is no limit.", []string{"tenant", "quota"}, nil)
	descHostUsed = prometheus.NewDesc("tierq_host_bound_used",
		"Groups, leases and streams of all tenants on this host.", []string{"bound"}, nil)
	descHostLimit = prometheus.NewDesc("tierq_host_bound_limit",
		"This host's bound on groups, leases and streams.", []string{"bound"}, nil)
)

// Describe implements prometheus.Collector.
func (*Quotas) Describe(ch chan<- *prometheus.Desc) {
	for _, desc := range []*prometheus.Desc{descTenantUsed, descTenantLimit, descHostUsed, descHostLimit} {
		ch <- desc
	}
}

// Collect implements prometheus.Collector: it shows use beside quota.
func (qs *Quotas) Collect(ch chan<- prometheus.Metric) {
	pair := func(usedDesc, limitDesc *prometheus.Desc, used, limit uint64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(usedDesc, prometheus.GaugeValue, float64(used), labels...)
		if limit != 0 {
			ch <- prometheus.MustNewConstMetric(limitDesc, prometheus.GaugeValue, float64(limit), labels...)
		}
	}
	var groups, streams uint64
	for _, t := range qs.TenantsHere(qs.View()) {
		pair(descTenantUsed, descTenantLimit, t.ChargedBytes, t.MaxBytes, t.Name, "bytes")
		for name, q := range map[string]api.Quota{
			"queues":     {Used: t.Queues, Limit: t.MaxQueues},
			"partitions": t.Partitions, "groups": t.Groups, "leases": t.Leases, "streams": t.Streams,
		} {
			pair(descTenantUsed, descTenantLimit, uint64(q.Used), uint64(q.Limit), t.Name, name)
		}
		groups, streams = groups+uint64(t.Groups.Used), streams+uint64(t.Streams.Used)
	}
	bounds := qs.bounds
	pair(descHostUsed, descHostLimit, groups, uint64(bounds.MaxGroups), "groups")
	pair(descHostUsed, descHostLimit, uint64(qs.leases.Leases()), uint64(bounds.MaxLeases), "leases")
	pair(descHostUsed, descHostLimit, streams, uint64(bounds.MaxStreams), "streams")
}
