package main

import (
	"context"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/node/backup"
	"github.com/tierq/tierq/queue/client"
)

// withFleet is withPatience for a command that acts for several tenants.
func withFleet(ctx context.Context, a *cli.App, f func(context.Context, backup.Fleet) error) error {
	o, err := a.ClientOptions()
	if err != nil {
		return err
	}
	ctx, cancel := a.TimeoutContext(ctx)
	defer cancel()
	as := func(ctx context.Context, tenant string, f func(backup.Client) error) error {
		o := o
		o.Tenant = tenant
		return a.WrapTenantError(tenant,
			cli.WithNewClient(ctx, o, func(_ context.Context, c *client.Client) error { return f(c) }))
	}
	note := func(text string) {
		if !cli.IsCancelled(ctx) { // The note would be about a cancelled call.
			a.Note(text)
		}
	}
	return f(ctx, backup.Fleet{As: as, Tenant: a.Tenant, Note: note})
}
