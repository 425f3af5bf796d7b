package cli

import (
	"context"
	"fmt"

	"github.com/tierq/tierq/node/backup"
	"github.com/tierq/tierq/queue/client"
)

// ForTenant returns the program as it would be with --tenant.
func (a *App) ForTenant(tenant string) *App {
	other := *a
	other.Tenant = tenant
	return &other
}

// tenantError says in which tenant a command for the whole fleet has failed.
type tenantError struct {
	tenant string
	err    error
}

func (e *tenantError) Error() string { return fmt.Sprintf("tenant %s: %v", e.tenant, e.err) }
func (e *tenantError) Unwrap() error { return e.err }

// WrapTenantError adds the tenant to an error, unless the user knows it.
func (a *App) WrapTenantError(tenant string, err error) error {
	if err == nil || tenant == "" || tenant == a.Tenant || tenant == backup.DefaultTenant {
		return err
	}
	return &tenantError{tenant, err}
}

// CheckTenant refuses an unknown --tenant, for the commands whose own calls a host answers for any name.
func (a *App) CheckTenant(ctx context.Context, c *client.Client) error {
	if a.Tenant == "" {
		return nil
	}
	st, err := c.FleetStatus(ctx)
	if err == nil && st.Tenant != "" && st.Tenant != a.Tenant {
		_, err = c.LookUpQueue(ctx, "") // refused, unless the tenant is so new that the host had not heard of it
	}
	return err
}
