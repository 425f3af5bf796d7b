package main

import (
	"context"
	"fmt"

	"github.com/tierq/tierq/node/backup"
	"github.com/tierq/tierq/queue/client"
)

// as returns the program as it would be with --tenant.
func (a *app) as(tenant string) *app {
	other := *a
	other.tenant = tenant
	return &other
}

// tenantError says in which tenant a command for the whole fleet has failed.
type tenantError struct {
	tenant string
	err    error
}

func (e *tenantError) Error() string { return fmt.Sprintf("tenant %s: %v", e.tenant, e.err) }
func (e *tenantError) Unwrap() error { return e.err }

// inTenant adds the tenant to an error, unless the user knows it.
func (a *app) inTenant(tenant string, err error) error {
	if err == nil || tenant == "" || tenant == a.tenant || tenant == backup.DefaultTenant {
		return err
	}
	return &tenantError{tenant, err}
}

// checkTenant refuses an unknown --tenant, for the commands whose own calls a host answers for any name.
func (a *app) checkTenant(ctx context.Context, c *client.Client) error {
	if a.tenant == "" {
		return nil
	}
	st, err := c.FleetStatus(ctx)
	if err == nil && st.Tenant != "" && st.Tenant != a.tenant {
		_, err = c.LookUpQueue(ctx, "") // refused, unless the tenant is so new that the host had not heard of it
	}
	return err
}

// withFleet is withPatience for a command that acts for several tenants.
func (a *app) withFleet(ctx context.Context, f func(context.Context, backup.Fleet) error) error {
	o, err := a.options()
	if err != nil {
		return err
	}
	ctx, cancel := a.withinTimeout(ctx)
	defer cancel()
	as := func(ctx context.Context, tenant string, f func(backup.Client) error) error {
		o := o
		o.Tenant = tenant
		return a.inTenant(tenant, withOptions(ctx, o, func(_ context.Context, c *client.Client) error { return f(c) }))
	}
	note := func(text string) {
		if !isCancelled(ctx) { // The note would be about a cancelled call.
			a.complain(text)
		}
	}
	return f(ctx, backup.Fleet{As: as, Tenant: a.tenant, Note: note})
}

// withinTimeout bounds a whole command by --timeout, if that is given.
func (a *app) withinTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if a.timeout > 0 {
		return context.WithTimeout(ctx, a.timeout)
	}
	return context.WithCancel(ctx)
}
