package cli

import (
	"context"
	"fmt"

	"github.com/tierq/tierq/node/backup"
	"github.com/tierq/tierq/queue/client"
)

// ForTenant returns a copy of the App that behaves as if --tenant had been given with this value.
func (a *App) ForTenant(tenant string) *App {
	other := *a
	other.Tenant = tenant
	return &other
}

// tenantError wraps an error with the tenant in which it occurred, for commands that work through several tenants.
type tenantError struct {
	tenant string
	err    error
}

func (e *tenantError) Error() string { return fmt.Sprintf("tenant %s: %v", e.tenant, e.err) }
func (e *tenantError) Unwrap() error { return e.err }

// WrapTenantError adds the tenant's name to err. It returns err unchanged if the name would tell the user nothing new:
// if it is empty, the default tenant, or the value of --tenant.
func (a *App) WrapTenantError(tenant string, err error) error {
	if err == nil || tenant == "" || tenant == a.Tenant || tenant == backup.DefaultTenant {
		return err
	}
	return &tenantError{tenant, err}
}

// CheckTenant returns an error if --tenant names a tenant that does not exist. Commands such as `status` need this
// check, because their own API calls succeed with any tenant name.
func (a *App) CheckTenant(ctx context.Context, c *client.Client) error {
	if a.Tenant == "" {
		return nil
	}
	st, err := c.FleetStatus(ctx)
	if err == nil && st.Tenant != "" && st.Tenant != a.Tenant {
		// The host does not know the tenant, so this call fetches the proper error. It succeeds only if the tenant was
		// created so recently that the host had not heard of it.
		_, err = c.LookUpQueue(ctx, "")
	}
	return err
}
