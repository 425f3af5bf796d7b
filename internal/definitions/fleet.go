package definitions

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

const defaultTenant = catalog.DefaultTenant

// Fleet is how this package calls a fleet.
type Fleet struct {
	// Client returns a client that names a tenant in its calls; "" names none.
	Client func(tenant string) (*client.Client, error)
	// Tenant is the only tenant to act for; "" is the token's, or all for an operator.
	Tenant string
	// Prune makes a plan delete what has left the file.
	Prune bool
	// AwaitGrowth returns when q has that many partitions.
	AwaitGrowth func(ctx context.Context, c *client.Client, q *tierqv1.Queue, partitions uint32) error
	// Note hears what Export leaves out.
	Note func(text string)
}

// survey is a fleet as the caller may see it.
type survey struct {
	Fleet
	root     *client.Client // names no tenant
	bearer   string         // the tenant of calls that name none
	hosts    []*tierqv1.Host
	operator bool
	grants   api.Grants
	tenants  []*tierqv1.Tenant // only for an operator
}

func (f Fleet) survey(ctx context.Context) (*survey, error) {
	root, err := f.Client("")
	if err != nil {
		return nil, err
	}
	status, err := root.FleetStatus(ctx)
	if err != nil {
		return nil, err
	}
	s := &survey{Fleet: f, root: root, bearer: cmp.Or(status.Tenant, defaultTenant), hosts: status.Hosts}
	s.tenants, err = root.ListTenants(ctx)
	if s.operator = err == nil; err != nil && !code.Is(err, code.NotPermitted) {
		return nil, err
	}
	if !s.operator {
		s.grants = GrantsOf(ctx, root)
	}
	if _, listed := s.tenant(defaultTenant); s.operator && !listed {
		s.tenants = append(s.tenants, &tierqv1.Tenant{Name: defaultTenant})
	}
	return s, nil
}

// own is the tenant of the file's top-level queues.
func (s *survey) own() string { return cmp.Or(s.Tenant, s.bearer) }

func (s *survey) clientOf(tenant string) (*client.Client, error) {
	if tenant == s.bearer {
		return s.root, nil
	}
	return s.Client(tenant)
}

// tenant returns a tenant without quotas if the tenant is not listed.
func (s *survey) tenant(name string) (_ *tierqv1.Tenant, listed bool) {
	if i := slices.IndexFunc(s.tenants, func(t *tierqv1.Tenant) bool { return t.Name == name }); i >= 0 {
		return s.tenants[i], true
	}
	return &tierqv1.Tenant{Name: name}, false
}

// partitionLimit returns how many partitions a tenant with these quotas may have; 0: no bound. The default rises at the
// end of an upgrade, and shows in each tenant that has no quota of its own.
func (s *survey) partitionLimit(quotas *tierqv1.Tenant) uint32 {
	if own := quotas.GetMaxPartitions(); own != 0 || quotas.Name == defaultTenant {
		return own
	}
	for _, t := range s.tenants {
		if limit := t.GetPartitions().GetLimit(); t.GetMaxPartitions() == 0 && limit != 0 {
			return limit
		}
	}
	return catalog.DefaultColdTenantPartitions
}

// single reports whether new queues get one replica, as on a single server until two more hosts have joined.
func (s *survey) single() bool { return len(s.hosts) < 3 }

// holds reports whether the fleet has the failure domains for a layout.
func (s *survey) holds(l layout) bool {
	all, full := map[string]bool{}, map[string]bool{}
	for _, h := range s.hosts {
		domain := cmp.Or(h.Domain, fmt.Sprint("\x00", h.Id))
		if all[domain] = true; h.Role == "full" {
			full[domain] = true
		}
	}
	return len(full) >= int(l.replicas) && len(all) >= int(l.replicas+l.witnesses)
}

// partitionsOf also counts the partitions that are being made.
func partitionsOf(q *tierqv1.Queue) uint32 {
	return max(uint32(len(q.GetPartitions())), q.GetGrowingTo())
}

// groupsOf returns a queue's groups by name. Partition 0 decides which groups there are, and their policies.
func groupsOf(ctx context.Context, c *client.Client, queue string) (map[string]*tierqv1.Group, error) {
	list, err := c.ListGroups(ctx, queue)
	groups := map[string]*tierqv1.Group{}
	for _, g := range list {
		if g.Partition == 0 {
			groups[g.Name] = g
		}
	}
	return groups, err
}

// about adds to an error what the call was about.
func about(subject string, err error) error {
	e := code.Of(err)
	if e == nil {
		return err
	}
	out := *e
	out.Text = subject + ": " + cmp.Or(e.Text, e.Code.Info().Text)
	return &out
}
