package main

import (
	"context"

	"github.com/spf13/cobra"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func tenantCommand(a *app) *cobra.Command {
	return parent("tenant", "keep tenants, which own queues and have quotas", tenantPut(a), tenantList(a), tenantDelete(a))
}

func tenantPut(a *app) *cobra.Command {
	t := &tierqv1.Tenant{}
	c := &cobra.Command{
		Use:   "put NAME",
		Short: "make a tenant, or replace its quotas",
		Args:  cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			t.Name = args[0]
			return a.withClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				if err := c.PutTenant(ctx, t); err != nil {
					return err
				}
				return a.print(tenantTable([]*tierqv1.Tenant{t}, false))
			})
		},
	}
	c.Flags().Uint32Var(&t.MaxQueues, "max-queues", 0, "how many queues it may have (0: any number)")
	c.Flags().Uint64Var(&t.MaxBytes, "max-bytes", 0, "how many bytes its queues may store together (0: any number)")
	c.Flags().Uint32Var(&t.PublishRate, "publish-rate", 0, "messages a second that it may publish through each host (0: any number)")
	return c
}

func tenantList(a *app) *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "show the tenants with their quotas",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.withClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				ts, err := c.ListTenants(ctx)
				if err != nil {
					return err
				}
				return a.print(tenantTable(ts, true))
			})
		},
	}
}

func tenantTable(ts []*tierqv1.Tenant, queues bool) *table {
	columns := []string{"TENANT", "MAX_QUEUES", "PUBLISH_RATE"}
	if queues {
		columns = append(columns, "QUEUES")
	}
	columns = append(columns, "MAX_BYTES")
	if queues {
		columns = append(columns, "STORED_BYTES")
	}
	t := newTable(columns...)
	for _, one := range ts {
		row := []any{one.Name, one.MaxQueues, one.PublishRate}
		if queues {
			row = append(row, one.Queues)
		}
		row = append(row, one.MaxBytes)
		if queues {
			row = append(row, one.StoredBytes)
		}
		t.add(row...)
	}
	return t
}

func tenantDelete(a *app) *cobra.Command {
	return &cobra.Command{
		Use:   "delete NAME",
		Short: "remove a tenant that has no queues, and its tokens",
		Args:  cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withClient(cmd.Context(), func(ctx context.Context, c *client.Client) error { return c.DeleteTenant(ctx, args[0]) })
		},
	}
}
