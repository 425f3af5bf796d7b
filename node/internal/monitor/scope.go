package monitor

import (
	"cmp"
	"context"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/fleet"
)

// scope is what a caller sees.
type scope struct {
	// tenant is empty for all tenants. tenantID tells it from an earlier or later tenant of its name.
	tenant   string
	tenantID uint64
	operator bool
	grants   api.Grants
	// onlyCold leaves the hosts and the running queues out of a digest.
	onlyCold bool
}

// scopeOf refuses a call whose tenant has been deleted.
func (m *Monitor) scopeOf(ctx context.Context, allTenants bool) (scope, error) {
	rights := api.RightsOf(ctx)
	s := scope{operator: rights.Has(api.RoleOperator), grants: rights.Grants}
	if !allTenants || !s.operator {
		s.tenant, s.tenantID = tenantOf(ctx), api.TenantIDOf(ctx)
	}
	return s, fleet.Outlived(ctx, m.host.Raft.Catalog())
}

func tenantOf(ctx context.Context) string { return cmp.Or(api.TenantOf(ctx), catalog.DefaultTenant) }

func (s scope) allTenants() bool { return s.tenant == "" }

func (s scope) covers(q *queueFigures) bool {
	return s.coversTenant(q.tenant, q.tenantID) && s.grants.Show(q.queue.GetName())
}

func (s scope) coversTenant(name string, id uint64) bool {
	return s.allTenants() || name == s.tenant && id == s.tenantID
}

// surveyFor returns the caller's scope, and a recent survey of all queues.
func (m *Monitor) surveyFor(ctx context.Context, allTenants bool) (scope, *survey, error) {
	sc, err := m.scopeOf(ctx, allTenants)
	if err != nil {
		return sc, nil, err
	}
	s, err := m.surveyor.recent(ctx)
	return sc, s, err
}

// queue finds a queue of the caller's tenant. A name that this host does not know is looked up in the catalog if that
// answers soon, because another host may just have made the queue.
func (m *Monitor) queue(ctx context.Context, name string) (catalog.Queue, error) {
	v := m.host.Raft.Catalog()
	if _, ok := fleet.QueueIn(ctx, v, name); !ok && catalog.ValidName(name) {
		v = m.host.Member.FreshView(ctx)
	}
	if q, ok := fleet.QueueIn(ctx, v, name); ok {
		return q, nil
	}
	return catalog.Queue{}, cmp.Or(fleet.Outlived(ctx, v), fleet.UnknownQueue(ctx, v, name))
}
