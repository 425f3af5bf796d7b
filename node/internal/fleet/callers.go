package fleet

import (
	"cmp"
	"context"
	"crypto/subtle"
	"net/http"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue/code"
)

// Bearer finds who bears a token. A token of the fleet is good as long as this host's copy of the catalog has it.
func (a *Access) Bearer(text string) (api.Bearer, bool) {
	hash, ok := catalog.HashAccessToken(text)
	if !ok {
		return api.Bearer{}, false
	}
	if o := a.operator.Load(); o != nil && subtle.ConstantTimeCompare(hash[:], o[:]) == 1 {
		return api.Bearer{
			Caller:   api.Caller{Tenant: catalog.DefaultTenant, Roles: api.RoleOperator},
			Identity: api.Identity{OperatorFile: true},
		}, true
	}
	t, ok := a.View().TokenOf(hash)
	return callerOf(t), ok
}

// Guard wraps the API's handler. Where no tokens are wanted every caller is an operator, and may name a tenant.
func (a *Access) Guard(next http.Handler, onRefusal func(code.Code)) http.Handler {
	door := api.Door{Tenants: a, OnRefusal: onRefusal, Trail: a.Trail, Owners: a}
	if a.required {
		door.Tokens, door.Login = a.Bearer, a.Login
	}
	return door.Guard(next)
}

// Resolve reads the catalog linearizably before it refuses a name: the tenant may be new.
func (a *Access) Resolve(ctx context.Context, name string) (uint64, error) {
	if id, ok := a.raft.Catalog().TenantID(name); ok {
		return id, nil
	}
	v, err := a.raft.ReadCatalog(ctx)
	if err != nil {
		return 0, err
	}
	if id, ok := v.TenantID(name); ok {
		return id, nil
	}
	return 0, v.MayOwn(name, 0, 0)
}

// TenantOfToken implements api.Owners. The token may be newer than this host's view.
func (a *Access) TenantOfToken(ctx context.Context, id uint64) string {
	for _, t := range a.FreshView(ctx).AccessTokens() {
		if t.ID == id {
			return t.Tenant
		}
	}
	return ""
}

// QueueOfShard implements api.Owners.
func (a *Access) QueueOfShard(ctx context.Context, shard uint64) (tenant, queue string) {
	q, ok := a.View().QueueOfShard(shard)
	if !ok && shard != catalog.ShardID {
		q, _ = a.FreshView(ctx).QueueOfShard(shard)
	}
	return q.Tenant, q.Name
}

// Exists implements api.Tenants.
func (a *Access) Exists(name string, id uint64) bool {
	return tenantExists(a.raft.Catalog(), name, id)
}

func tenantExists(v *catalog.View, name string, id uint64) bool {
	now, ok := v.TenantID(name)
	return ok && (id == 0 || id == now)
}

// callingTenant names the tenant of a call as the catalog does.
func callingTenant(ctx context.Context) string {
	return cmp.Or(api.TenantOf(ctx), catalog.DefaultTenant)
}

// QueueIn finds a queue of the tenant of ctx. The queues of a later tenant with the same name are not found.
func QueueIn(ctx context.Context, v *catalog.View, name string) (catalog.Queue, bool) {
	if Outlived(ctx, v) != nil {
		return catalog.Queue{}, false
	}
	return v.Queue(api.TenantOf(ctx), name)
}

// Outlived refuses a call whose tenant is not in v. Only a fresh view proves that the tenant was deleted.
func Outlived(ctx context.Context, v *catalog.View) error {
	if id := api.TenantIDOf(ctx); id != 0 && !tenantExists(v, api.TenantOf(ctx), id) {
		return api.TenantDeleted(api.TenantOf(ctx))
	}
	return nil
}

// AsOwner returns the context for work that a host does on behalf of a queue of v.
func AsOwner(ctx context.Context, v *catalog.View, q catalog.Queue) context.Context {
	id, _ := v.TenantID(q.Tenant)
	return api.WithTenantID(ctx, q.Tenant, id)
}
