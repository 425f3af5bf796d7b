package fleet

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/peer/peerv1"
	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/memory"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/home"
)

// Quotas counts what tenants hold on this host, and refuses what exceeds their quotas.
//
// Quotas count a cold replica by the summary that it wrote when it stopped, and update their sums incrementally.
type Quotas struct {
	*Member
	publishes publishQuotas
	bounds    Bounds
	auditLog  AuditLog
	leases    *home.Budget
	groups    groupArbiter
	sums      sums
	// HasGroup asks a partition on any host. The field is set before the API is served.
	HasGroup func(ctx context.Context, queue string, partition uint32, group string) (bool, error)
	// Memory makes the host refuse new streams and groups while it is low. It may be nil, and is set as HasGroup is.
	Memory *memory.Gauge

	mu       sync.Mutex
	version  uint64              // of the catalog that accounts follows
	accounts map[string]*account // by tenant
	streams  int
	alone    bool // what defaultIsAlone said at version
}

// account is what one tenant holds on this host. The counts of streams are guarded by Quotas.mu.
type account struct {
	leases              *home.Account
	streams, maxStreams int
}

// NewQuotas returns the Quotas of a host with these bounds.
func NewQuotas(m *Member, b Bounds, l AuditLog) *Quotas {
	b = b.withDefaults()
	return &Quotas{
		Member: m, publishes: newPublishQuotas(), bounds: b, auditLog: l, leases: home.NewBudget(int(b.MaxLeases)),
	}
}

// Follow takes up the tenants and quotas of a catalog, unless a newer one was seen.
func (qs *Quotas) Follow(v *catalog.View) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if qs.accounts != nil && !v.Supersedes(qs.version) {
		return
	}
	// A new queue can matter only in the audit log's tenant, and only if that is the second tenant.
	if qs.accounts != nil && !v.TenantsChangedSince(qs.version) &&
		(len(qs.accounts) != 2 || qs.alone == qs.defaultIsAlone(v, allTenants(v))) {
		qs.version = v.Version()
		return
	}
	qs.publishes.keepTenants(v)
	tenants, accounts := allTenants(v), map[string]*account{}
	qs.alone = qs.defaultIsAlone(v, tenants)
	for _, t := range tenants {
		a, limits := qs.accounts[t.Name], qs.bounds.of(t, qs.alone)
		if a == nil {
			a = qs.newAccount(t.Name, limits.MaxLeases)
		}
		a.leases.SetLimit(int(limits.MaxLeases))
		a.maxStreams, accounts[t.Name] = int(limits.MaxStreams), a
	}
	qs.version, qs.accounts = v.Version(), accounts
}

// account returns a tenant's account. The last calls of a deleted tenant count for the host only.
func (qs *Quotas) account(v *catalog.View, tenant string) *account {
	qs.Follow(v)
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if a := qs.accounts[tenant]; a != nil {
		return a
	}
	limits := qs.bounds.of(catalog.Tenant{}, false)
	a := qs.newAccount(tenant, limits.MaxLeases)
	a.maxStreams = int(limits.MaxStreams)
	return a
}

func (qs *Quotas) newAccount(tenant string, maxLeases uint32) *account {
	leases := qs.leases.NewAccount(int(maxLeases))
	leases.Tenant = tenant
	return &account{leases: leases}
}

// use returns what each tenant holds.
func (qs *Quotas) use() *peerv1.TenantUseResponse {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	out := &peerv1.TenantUseResponse{Leases: map[string]uint32{}, Streams: map[string]uint32{}}
	for name, a := range qs.accounts {
		out.Leases[name], out.Streams[name] = uint32(a.leases.Leases()), uint32(a.streams)
	}
	return out
}

// Leases returns the account of a shard's tenant. Ask anew for each use: a restore moves a queue to its tenant.
func (qs *Quotas) Leases(shard uint64) *home.Account {
	v := qs.raft.Catalog()
	return qs.account(v, TenantName(v, shard)).leases
}

// HasByteQuota says whether a shard's tenant has a limit of bytes.
func (qs *Quotas) HasByteQuota(shard uint64) bool {
	v := qs.raft.Catalog()
	t, _ := v.Tenant(TenantName(v, shard))
	return t.MaxBytes != 0
}

// AdmitMove refuses to move a group's leases to a host on which they would exceed the tenant's quota. The new home must
// honour them, so repeated moves could otherwise gather any number there. Only replicas on this host are counted.
func (qs *Quotas) AdmitMove(ctx context.Context, leases, toHost uint64) error {
	if leases == 0 {
		return nil
	}
	v, tenant, there := qs.View(), callingTenant(ctx), uint64(0)
	for shard, other := range qs.InService() {
		if q, _ := v.QueueOfShard(shard); q.Tenant != tenant {
			continue
		}
		for _, g := range other.State().Groups() {
			if h, _ := v.HostOf(shard, g.Home); h.ID == toHost {
				there += g.Counters.Leased
			}
		}
	}
	if limit := qs.limitsOf(v, tenant).MaxLeases; there > 0 && there+leases > uint64(limit) {
		return code.New(code.LimitReached, "the group holds %d leases, and the tenant holds %d of %d on host %d: "+
			"ack messages first, or raise the quota with %s", leases, there, limit, toHost,
			advice.RaiseQuota(tenant, "max-leases", uint64(limit), there+leases))
	}
	return nil
}

// Bounds is node.Bounds: what all tenants together may hold on a host. 0 is the default.
type Bounds struct{ MaxLeases, MaxStreams, MaxGroups uint32 }

// tenantParts is how many tenants with default quotas fill a host.
const tenantParts = 3

func (b Bounds) withDefaults() Bounds {
	return Bounds{cmp.Or(b.MaxLeases, 300_000), cmp.Or(b.MaxStreams, 12_000), cmp.Or(b.MaxGroups, 300_000)}
}

// of returns the quotas in force for a tenant on a host with these bounds. If the default tenant is alone, it gets
// the whole host.
func (b Bounds) of(t catalog.Tenant, alone bool) Bounds {
	quota := func(set, host uint32) uint32 {
		if alone && t.Name == catalog.DefaultTenant {
			return cmp.Or(set, host)
		}
		return cmp.Or(set, host/tenantParts, 1)
	}
	return Bounds{
		MaxLeases:  quota(t.Limits.MaxLeases, b.MaxLeases),
		MaxStreams: quota(t.Limits.MaxStreams, b.MaxStreams),
		MaxGroups:  quota(t.Limits.MaxGroups, b.MaxGroups),
	}
}

// limitsOf returns the quotas in force for the tenant of a name.
func (qs *Quotas) limitsOf(v *catalog.View, tenant string) Bounds {
	t, _ := v.Tenant(tenant)
	return qs.bounds.of(t, qs.defaultIsAlone(v, allTenants(v)))
}

// defaultIsAlone reports whether the default tenant shares the hosts with nothing but the audit log.
func (qs *Quotas) defaultIsAlone(v *catalog.View, tenants []catalog.Tenant) bool {
	return !slices.ContainsFunc(tenants, func(t catalog.Tenant) bool {
		return t.Name != catalog.DefaultTenant && !qs.auditLog.isAllOf(v, t.Name)
	})
}

// allTenants lists the tenants, including those without a record: the default tenant if that was never put, and owners
// of queues that an older version restored into an unknown tenant.
func allTenants(v *catalog.View) []catalog.Tenant {
	tenants := v.Tenants()
	if t, _ := v.Tenant(catalog.DefaultTenant); t.ID == 0 {
		tenants = append([]catalog.Tenant{t}, tenants...)
	}
	listed := map[string]bool{}
	for _, t := range tenants {
		listed[t.Name] = true
	}
	for _, name := range v.Owners() {
		if !listed[name] {
			tenants = append(tenants, catalog.Tenant{Name: name})
		}
	}
	return tenants
}

// withQuotas is the backend of the API listener. It must be the outermost wrapper, or the server misses api.Quotas.
type withQuotas struct {
	api.Backend
	quotas *Quotas
}

// Enforce returns a backend that holds the callers of b to their quotas.
func (qs *Quotas) Enforce(b api.Backend) api.Backend { return withQuotas{b, qs} }

var _ api.Quotas = withQuotas{}

func (b withQuotas) Receive(ctx context.Context, r api.Receive) ([]api.Delivery, queue.Epoch, error) {
	if err := b.quotas.AdmitReceive(ctx, &r); err != nil {
		return nil, 0, err
	}
	return b.Backend.Receive(ctx, r)
}

// reservedKey is the mark of Reserved.
type reservedKey struct{}

// Reserved marks the context of creations of groups for which the caller holds a reservation.
func Reserved(ctx context.Context) context.Context {
	return context.WithValue(ctx, reservedKey{}, true)
}

func (b withQuotas) AdmitGroup(ctx context.Context, queueName string, p api.Partition, name string) (func(), error) {
	if ctx.Value(reservedKey{}) != nil {
		return func() {}, nil
	}
	q, err := b.quotas.Queue(ctx, queueName)
	if err != nil {
		return nil, err
	}
	return b.quotas.AdmitGroup(ctx, q, p, name)
}

func (b withQuotas) GrowQueue(ctx context.Context, name string, partitions uint32) (api.QueueInfo, error) {
	done, err := b.quotas.admitGrowth(ctx, name, partitions)
	if err != nil {
		return api.QueueInfo{}, err
	}
	defer done()
	return b.Backend.GrowQueue(ctx, name, partitions)
}

func (b withQuotas) Refund(ctx context.Context, messages int) {
	if t, _ := b.quotas.View().Tenant(callingTenant(ctx)); t.PublishRate != 0 {
		b.quotas.publishes.limiter(t.Name, t.PublishRate).refund(messages)
	}
}
