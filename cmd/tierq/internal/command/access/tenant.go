package access

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/cmdline"
	"github.com/tierq/tierq/internal/advice"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

func tenantCommand(a *cli.App) *cobra.Command {
	return cmdline.Parent("tenant", "manage tenants, which own queues and have quotas",
		tenantCreate(a), tenantConfigure(a), tenantPut(a), tenantList(a), tenantDescribe(a), tenantDelete(a))
}

const tenantPutHelp = `Create a tenant, or replace its quotas (docs/operate/quotas.md).

--max-partitions, --max-groups, --max-leases and --max-streams keep their values unless you give
them. A command with only these flags changes nothing else. Any other command sets --max-queues,
--max-bytes and --publish-rate together, so repeat the values that should stay.`

func tenantPut(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "put NAME", Short: "create a tenant, or replace its quotas", Long: tenantPutHelp}
	plan := func(q *quotaFlags, name string, have *tierqv1.Tenant) (*tierqv1.Tenant, error) {
		if q.hasTotals() || !q.hasLimits() {
			have = nil
		}
		return q.over(name, have), nil
	}
	return quotaCommand(a, c, a.Print, plan)
}

func tenantCreate(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "create NAME", Short: "create a tenant; safe to repeat with the same quotas"}
	plan := func(q *quotaFlags, name string, have *tierqv1.Tenant) (*tierqv1.Tenant, error) {
		if have != nil {
			return nil, q.compare(have)
		}
		return q.over(name, nil), nil
	}
	return quotaCommand(a, c, a.PrintVertical, plan)
}

func tenantConfigure(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "configure NAME", Short: "change a tenant's quotas, or show them if no flag is given"}
	plan := func(q *quotaFlags, name string, have *tierqv1.Tenant) (*tierqv1.Tenant, error) {
		switch {
		case have == nil:
			return nil, cli.CheckFailed(advice.NoTenant(name))
		case !q.hasTotals() && !q.hasLimits():
			return nil, nil
		}
		return q.over(name, have), nil
	}
	return quotaCommand(a, c, a.PrintVertical, plan)
}

// putTenant creates or updates a tenant, and then reads it back to return the quotas that are in effect.
func putTenant(ctx context.Context, c *client.Client, t *tierqv1.Tenant, hasLimits bool) (*tierqv1.Tenant, error) {
	if err := c.PutTenant(ctx, t); err != nil {
		return nil, err
	}
	stored, err := listedTenant(ctx, c, t.Name)
	if err != nil {
		return nil, cli.OnCancel(err, "tenant %s is stored: `tierq tenant list` shows its quotas", t.Name)
	}
	if hasLimits && stored.GetLeases() == nil {
		return nil, code.New(code.MutationFenced, "the host runs an older version, which has ignored the quotas of "+
			"partitions, groups, leases and streams: upgrade every host, then repeat")
	}
	return cmp.Or(stored, t), nil
}

// listedTenant finds a tenant by name in the fleet's list of tenants. It returns nil if there is no such tenant.
func listedTenant(ctx context.Context, c *client.Client, name string) (*tierqv1.Tenant, error) {
	ts, err := c.ListTenants(ctx)
	for _, t := range ts {
		if t.Name == name {
			return t, nil
		}
	}
	return nil, err
}

func tenantList(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "list the tenants with their quotas and usage",
		RunE: a.ClientRunE(func(ctx context.Context, c *client.Client, _ []string) error {
			ts, err := c.ListTenants(ctx)
			if err != nil {
				return err
			}
			a.NoteStaleCatalog(ctx, c)
			return a.Print(tenantTable(ts, true))
		}),
	}
}

func tenantDescribe(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "describe [NAME]",
		Short: "show a tenant's quotas and usage",
		Long: "Show a tenant's quotas and usage. Without NAME, the command shows the tenant of your token. Only an\n" +
			"operator can name another tenant. A token that is limited to some queues (--allow) cannot use the\n" +
			"command. The numbers can be a few seconds old.",
		Args: func(c *cobra.Command, args []string) error {
			if len(args) == 0 {
				return nil
			}
			if c.Flags().Changed("tenant") && a.Tenant != args[0] {
				return cli.Usagef("the argument %.80q and --tenant %.80q name different tenants: give only one",
					args[0], a.Tenant)
			}
			a.Tenant = args[0]
			return cli.CheckName("tenant", args[0])
		},
		RunE: a.ClientRunE(func(ctx context.Context, c *client.Client, _ []string) error {
			o, err := c.Overview(ctx, &tierqv1.OverviewRequest{})
			switch {
			case err != nil:
				return err
			case o.Tenant != nil:
				return a.PrintVertical(tenantTable([]*tierqv1.Tenant{o.Tenant}, true))
			case len(o.Caller.GetGrants()) > 0:
				return code.New(code.NotPermitted, "quotas cover all queues of the tenant: use a token without grants")
			}
			return cmp.Or(a.CheckTenant(ctx, c), error(code.New(code.MutationFenced,
				"host %d reports no quotas, probably because it runs an older version: upgrade the host, then "+
					"repeat", o.Host)))
		}),
	}
}

func tenantTable(ts []*tierqv1.Tenant, queues bool) *cli.Table {
	columns := []string{"TENANT", "MAX_QUEUES", "PUBLISH_RATE"}
	if queues {
		columns = append(columns, "QUEUES")
	}
	columns = append(columns, "MAX_BYTES")
	if queues {
		columns = append(columns, "STORED_BYTES", "CHARGED_BYTES")
	}
	for _, name := range []string{"PARTITIONS", "GROUPS", "LEASES", "STREAMS"} {
		if columns = append(columns, "MAX_"+name); queues {
			columns = append(columns, name)
		}
	}
	t := cli.NewTable(columns...)
	for _, one := range ts {
		row := []any{one.Name, one.MaxQueues, one.PublishRate}
		if queues {
			row = append(row, one.Queues)
		}
		row = append(row, one.MaxBytes)
		if queues {
			// Older hosts do not report ChargedBytes, because they charge only the stored bytes.
			row = append(row, one.StoredBytes, max(one.ChargedBytes, one.StoredBytes))
		}
		for _, q := range []*tierqv1.QuotaUse{one.Partitions, one.Groups, one.Leases, one.Streams} {
			if row = append(row, q.GetLimit()); queues {
				row = append(row, q.GetUsed())
			}
		}
		t.AddRow(row...)
	}
	return t
}

func tenantDelete(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "delete NAME",
		Short: "delete a tenant and its tokens; the tenant must have no queues",
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd.Context(),
				func(ctx context.Context, c *client.Client) error { return c.DeleteTenant(ctx, args[0]) })
		},
	}
}
