package backup

import (
	"cmp"
	"fmt"
	"slices"
)

// share is the part of a restore that goes into one tenant.
type share struct {
	from   Tenant // without a name in version 1
	into   string // "": the token's tenant
	queues []*Queue
}

// sharesOf returns the tenants that o.FromTenant and o.Queue select, each bound for itself.
func (m *Manifest) sharesOf(o RestoreOptions) ([]share, error) {
	tenants := m.Tenants
	if len(tenants) == 0 {
		tenants = []Tenant{{}}
	}
	queues := map[string][]*Queue{}
	for i := range m.Queues {
		if q := &m.Queues[i]; o.Queue == "" || q.Name == o.Queue {
			queues[q.Tenant] = append(queues[q.Tenant], q)
		}
	}
	var shares []share
	for _, t := range tenants {
		if o.FromTenant == "" || o.FromTenant == cmp.Or(t.Name, DefaultTenant) {
			shares = append(shares, share{from: t, into: t.Name, queues: queues[t.Name]})
		}
	}
	switch {
	case len(shares) == 0:
		return nil, fmt.Errorf("the backup holds no tenant %s: name one of its %d tenants, such as %s",
			o.FromTenant, len(tenants), cmp.Or(tenants[0].Name, DefaultTenant))
	case o.oneQueue() && len(withQueues(shares)) == 0:
		return nil, fmt.Errorf("the backup holds no queue %s", FullName(o.FromTenant, o.Queue))
	}
	return shares, nil
}

func (o RestoreOptions) oneQueue() bool { return o.Queue != "" || o.As != "" || o.Replace != 0 }

func withQueues(shares []share) []share {
	return slices.DeleteFunc(slices.Clone(shares), func(s share) bool { return len(s.queues) == 0 })
}

// shares decides what is restored where. Into is the tenant that the operator has named, if any.
func (m *Manifest) shares(into string, o RestoreOptions) ([]share, error) {
	shares, err := m.sharesOf(o)
	if err != nil || into == "" && !o.oneQueue() {
		return shares, err
	}
	s, err := oneShare(shares, into)
	if err != nil {
		return nil, err
	}
	if n := len(s.queues); n > 1 && o.oneQueue() {
		return nil, fmt.Errorf("the backup holds %d queues: name one with --queue", n)
	}
	s.into = cmp.Or(into, s.into)
	return []share{s}, nil
}

// oneShare picks the source of a restore that concerns one tenant. Out of a backup of several tenants, only the
// default tenant's queues reach another tenant without --from-tenant, and only if there is no other candidate.
func oneShare(shares []share, into string) (share, error) {
	if len(shares) == 1 {
		return shares[0], nil
	}
	shares = withQueues(shares)
	if i := slices.IndexFunc(shares, func(s share) bool { return s.from.Name == into }); i >= 0 {
		return shares[i], nil
	}
	switch {
	case len(shares) == 1 && (into == "" || shares[0].from.Name == DefaultTenant):
		return shares[0], nil
	case into == "":
		return share{}, &ambiguousError{len(shares)}
	}
	return share{}, fmt.Errorf("the backup holds nothing to restore for tenant %s: "+
		"name the tenant to take it from with --from-tenant", into)
}

// ambiguousError says that queues of several tenants match where one is wanted.
type ambiguousError struct{ tenants int }

func (e *ambiguousError) Error() string {
	return fmt.Sprintf("queues of %d tenants in the backup match: name one with --tenant", e.tenants)
}
