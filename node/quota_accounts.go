package node

import (
	"cmp"
	"context"
	"maps"
	"sync"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/peer/peerv1"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/home"
)

// quotas counts what tenants hold on this host. Safe for concurrent use.
type quotas struct {
	bounds Bounds
	leases *home.Budget
	groups groupArbiter
	// hasGroup asks a partition on any host. The field is set before the API is served.
	hasGroup func(ctx context.Context, queue string, partition uint32, group string) (bool, error)

	mu       sync.Mutex
	version  uint64              // of the catalog that accounts follows
	accounts map[string]*account // by tenant
	streams  int
}

// account is what one tenant holds on this host. The counts of streams are guarded by quotas.mu.
type account struct {
	leases              *home.Account
	streams, maxStreams int
}

func newQuotas(b Bounds) *quotas {
	b = b.withDefaults()
	return &quotas{bounds: b, leases: home.NewBudget(int(b.MaxLeases))}
}

// follow takes up the tenants and quotas of a catalog, unless a newer one was seen.
func (q *quotas) follow(v *catalog.View) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.accounts != nil && v.Version() <= q.version {
		return
	}
	tenants, accounts := allTenants(v), map[string]*account{}
	for _, t := range tenants {
		a, limits := q.accounts[t.Name], q.bounds.of(t, len(tenants) == 1)
		if a == nil {
			a = &account{leases: q.leases.NewAccount(0)}
		}
		a.leases.SetLimit(int(limits.MaxLeases))
		a.maxStreams, accounts[t.Name] = int(limits.MaxStreams), a
	}
	q.version, q.accounts = v.Version(), accounts
}

// account returns a tenant's account. The last calls of a deleted tenant count for the host only.
func (q *quotas) account(v *catalog.View, tenant string) *account {
	q.follow(v)
	q.mu.Lock()
	defer q.mu.Unlock()
	if a := q.accounts[tenant]; a != nil {
		return a
	}
	limits := q.bounds.of(catalog.Tenant{}, false)
	return &account{leases: q.leases.NewAccount(int(limits.MaxLeases)), maxStreams: int(limits.MaxStreams)}
}

// use returns what each tenant holds.
func (q *quotas) use() *peerv1.TenantUseResponse {
	q.mu.Lock()
	defer q.mu.Unlock()
	out := &peerv1.TenantUseResponse{Leases: map[string]uint32{}, Streams: map[string]uint32{}}
	for name, a := range q.accounts {
		out.Leases[name], out.Streams[name] = uint32(a.leases.Leases()), uint32(a.streams)
	}
	return out
}

// callingTenant names the tenant of a call as the catalog does.
func callingTenant(ctx context.Context) string {
	return cmp.Or(api.TenantOf(ctx), catalog.DefaultTenant)
}

// shardOwner finds the tenant of a shard anew for each use, because a restore moves a queue to its tenant.
type shardOwner struct {
	n     *Node
	shard uint64
}

func (o *shardOwner) leases() *home.Account {
	v := o.n.raft.Catalog()
	q, _ := v.QueueOfShard(o.shard)
	return o.n.quotas.account(v, q.Tenant).leases
}

func (o *shardOwner) hasByteQuota() bool {
	v := o.n.raft.Catalog()
	q, _ := v.QueueOfShard(o.shard)
	t, _ := v.Tenant(q.Tenant)
	return t.MaxBytes != 0
}

// admitMove refuses to move a group's leases to a host on which they would exceed the tenant's quota. The new home must
// honour them, so repeated moves could otherwise gather any number there. Only replicas on this host are counted.
func (n *Node) admitMove(ctx context.Context, d *desk, g queue.GroupInfo, toHost uint64) error {
	leases := max(g.Counters.Leased, uint64(d.statsOf(g.ID).Leased))
	if leases == 0 {
		return nil
	}
	n.mu.RLock()
	v, desks := n.catalog, maps.Clone(n.desks)
	n.mu.RUnlock()
	tenant, there := callingTenant(ctx), uint64(0)
	for shard, other := range desks {
		if q, _ := v.QueueOfShard(shard); q.Tenant != tenant {
			continue
		}
		for _, g := range other.reader.Groups() {
			if h, _ := v.HostOf(shard, g.Home); h.ID == toHost {
				there += g.Counters.Leased
			}
		}
	}
	if limit := n.quotas.bounds.in(v, tenant).MaxLeases; there > 0 && there+leases > uint64(limit) {
		return code.New(code.LimitReached, "the group holds %d leases, and the tenant holds %d of %d on host %d: "+
			"ack messages first, or raise the quota with `tierq tenant put --max-leases`", leases, there, limit, toHost)
	}
	return nil
}
