package backup

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/tierq/tierq/queue/code"
)

// ErrNoQueues is returned by SaveAll if it finds no queue.
var ErrNoQueues = errors.New("there is nothing to save")

// SaveAll writes a backup of every tenant, or of f.Tenant, with its quotas, a list of its tokens, and all its
// queues. The directory is treated as by the function Save.
// A queue that is deleted meanwhile is left out, with a note.
func (f Fleet) SaveAll(ctx context.Context, dir string, progress Progress) (*Manifest, error) {
	base, err := f.openBase()
	if err != nil {
		return nil, err
	}
	all, err := f.tenants(ctx)
	if err != nil {
		return nil, err
	}
	names := slices.Sorted(maps.Keys(all))
	if f.Tenant != "" {
		if all[f.Tenant] == nil {
			return nil, noTenant(f.Tenant)
		}
		if names = []string{f.Tenant}; len(all) > 1 {
			f.notef("only tenant %s is saved, and %d other tenants are left out: name no tenant to save all",
				f.Tenant, len(all)-1)
		}
	}
	if !slices.ContainsFunc(names, func(name string) bool { return all[name].Queues > 0 }) {
		return nil, ErrNoQueues
	}
	var saved []Tenant
	for _, name := range names {
		saved = append(saved, Tenant{name, quotasOf(all[name])})
	}
	tokens, err := f.tokens(ctx)
	if err != nil {
		return nil, err
	}
	s, err := newSaving(dir, base, progress, f.Note)
	if err != nil {
		return nil, err
	}
	s.m.nameTenants(saved, len(all))
	for _, name := range names {
		if all[name].Queues == 0 {
			continue
		}
		if err := f.As(ctx, name, func(c Client) error { return f.saveTenant(ctx, c, s, name) }); err != nil {
			return nil, err
		}
	}
	if len(s.m.Queues) == 0 {
		return nil, ErrNoQueues
	}
	if err := s.m.writeTokens(dir, tokens); err != nil {
		return nil, err
	}
	return s.m, s.m.write(dir)
}

// saveTenant lists the queues under the hold, so that no letter has gone to a queue that the list lacks.
func (f Fleet) saveTenant(ctx context.Context, c Client, s *saving, tenant string) error {
	return s.holding(ctx, c, nil, func(ctx context.Context, h *hold) error {
		list, err := c.ListQueues(ctx, "")
		if err != nil {
			return err
		}
		names := make([]string, len(list))
		for i, q := range list {
			names[i] = q.Name
		}
		h.cover(names)
		return s.queues(ctx, c, h, tenant, names, func(name string) {
			f.notef("queue %s was deleted meanwhile, and is left out", FullName(tenant, name))
		})
	})
}

// Save writes a backup of some queues of f.Tenant, or of the token's tenant. Unlike the function Save, it names the
// tenant in the backup.
func (f Fleet) Save(ctx context.Context, queues []string, dir string, progress Progress) (*Manifest, error) {
	base, err := f.openBase()
	if err != nil {
		return nil, err
	}
	st, err := f.status(ctx)
	if err != nil {
		return nil, err
	}
	tenant := cmp.Or(f.Tenant, st.Tenant)
	all, err := f.tenants(ctx)
	switch {
	case code.Is(err, code.NotPermitted):
		return nil, err
	case err != nil: // A queue that has a quorum can be saved while the catalog has none.
		f.notef("the tenant's quotas are left out, because they cannot be read: %v", err)
	case tenant != "" && all[tenant] == nil:
		return nil, noTenant(tenant)
	}
	s, err := newSaving(dir, base, progress, f.Note)
	if err != nil {
		return nil, err
	}
	if tenant != "" {
		s.m.nameTenants([]Tenant{{tenant, quotasOf(all[tenant])}}, len(all))
	} else if len(all) > 1 {
		f.notef("the backup names no tenant, because the host is too old to tell the token's: say --tenant")
	}
	if err := f.As(ctx, f.Tenant, func(c Client) error { return s.named(ctx, c, tenant, queues) }); err != nil {
		f.Tenant = tenant
		return nil, f.withRoomNeeded(ctx, dir, err)
	}
	return s.m, s.m.write(dir)
}
