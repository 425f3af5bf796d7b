package node

import (
	"context"
	"crypto/subtle"
	"net/http"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue/code"
)

// bearer finds who bears a token. A token of the fleet is good as long as this host's copy of the catalog has it.
func (n *Node) bearer(text string) (api.Caller, bool) {
	hash, ok := catalog.HashAccessToken(text)
	if !ok {
		return api.Caller{}, false
	}
	if o := n.access.operator; o != nil && subtle.ConstantTimeCompare(hash[:], o[:]) == 1 {
		return api.Caller{Tenant: catalog.DefaultTenant, Roles: api.RoleOperator}, true
	}
	t, ok := n.view().TokenOf(hash)
	return api.Caller{Tenant: t.Tenant, Roles: api.Role(t.Roles)}, ok
}

// guard wraps the API's handler. Where no tokens are wanted every caller is an operator, and may name a tenant.
func (n *Node) guard(next http.Handler, onRefusal func(code.Code)) http.Handler {
	door := api.Door{Tenants: tenants{n}, OnRefusal: onRefusal}
	if n.access.required {
		door.Bearers = n.bearer
	}
	return door.Guard(next)
}

// tenants implements api.Tenants.
type tenants struct{ n *Node }

// Resolve reads the catalog linearizably before it refuses a name: the tenant may be new.
func (t tenants) Resolve(ctx context.Context, name string) (uint64, error) {
	if id, ok := t.n.raft.Catalog().TenantID(name); ok {
		return id, nil
	}
	v, err := t.n.raft.ReadCatalog(ctx)
	if err != nil {
		return 0, err
	}
	if id, ok := v.TenantID(name); ok {
		return id, nil
	}
	return 0, v.MayOwn(name, 0, 0)
}

func (t tenants) Exists(name string, id uint64) bool {
	return tenantExists(t.n.raft.Catalog(), name, id)
}

func tenantExists(v *catalog.View, name string, id uint64) bool {
	now, ok := v.TenantID(name)
	return ok && (id == 0 || id == now)
}

// queueIn finds a queue of the tenant of ctx. The queues of a later tenant with the same name are not found.
func queueIn(ctx context.Context, v *catalog.View, name string) (catalog.Queue, bool) {
	if outlived(ctx, v) != nil {
		return catalog.Queue{}, false
	}
	return v.Queue(api.TenantOf(ctx), name)
}

// outlived refuses a call whose tenant is not in v. Only a fresh view proves that the tenant was deleted.
func outlived(ctx context.Context, v *catalog.View) error {
	if id := api.TenantIDOf(ctx); id != 0 && !tenantExists(v, api.TenantOf(ctx), id) {
		return api.TenantDeleted(api.TenantOf(ctx))
	}
	return nil
}

// asOwner returns the context for work that a host does on behalf of a queue of v.
func asOwner(ctx context.Context, v *catalog.View, q catalog.Queue) context.Context {
	id, _ := v.TenantID(q.Tenant)
	return api.WithTenantID(ctx, q.Tenant, id)
}
