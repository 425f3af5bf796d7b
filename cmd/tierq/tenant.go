package main

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

func tenantCommand(a *app) *cobra.Command {
	return parent("tenant", "keep tenants, which own queues and have quotas", tenantPut(a), tenantList(a), tenantDelete(a))
}

const tenantPutHelp = `Make a tenant, or change its quotas (docs/operate/quotas.md).

--max-partitions, --max-groups, --max-leases and --max-streams each stay as they are unless given. A call with only
these flags changes nothing else. Any other call replaces --max-queues, --max-bytes and --publish-rate together, so
repeat those that should stay.`

func tenantPut(a *app) *cobra.Command {
	t := &tierqv1.Tenant{}
	limits := []struct {
		flag, usage string
		field       **uint32
		value       uint32
	}{
		{flag: "max-partitions", usage: "partitions that its queues may have together", field: &t.MaxPartitions},
		{flag: "max-groups", usage: "groups that it may have on each host, counted per partition", field: &t.MaxGroups},
		{flag: "max-leases", usage: "messages that its consumers may hold on each host", field: &t.MaxLeases},
		{flag: "max-streams", usage: "streams and waiting receives that it may have on each host", field: &t.MaxStreams},
	}
	c := &cobra.Command{
		Use:   "put NAME",
		Short: "make a tenant, or replace its quotas",
		Long:  tenantPutHelp,
		Args:  cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			t.Name = args[0]
			given, hasLimits := cmd.Flags().Changed, false
			for _, l := range limits {
				if given(l.flag) {
					*l.field, hasLimits = &l.value, true
				}
			}
			return a.withClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				if hasLimits {
					have, err := listedTenant(ctx, c, t.Name)
					if err != nil {
						return err
					}
					if !given("max-queues") && !given("max-bytes") && !given("publish-rate") {
						t.MaxQueues, t.MaxBytes, t.PublishRate = have.GetMaxQueues(), have.GetMaxBytes(), have.GetPublishRate()
					}
				}
				return putTenant(ctx, a, c, t, hasLimits)
			})
		},
	}
	c.Flags().Uint32Var(&t.MaxQueues, "max-queues", 0, "how many queues it may have (0: any number)")
	c.Flags().Uint64Var(&t.MaxBytes, "max-bytes", 0, "how many bytes its queues may store together (0: any number)")
	c.Flags().Uint32Var(&t.PublishRate, "publish-rate", 0, "messages a second that it may publish through each host (0: any number)")
	for i, l := range limits {
		c.Flags().Uint32Var(&limits[i].value, l.flag, 0, l.usage+" (0: the default)")
	}
	return c
}

// putTenant stores a tenant and prints the quotas that are then in force.
func putTenant(ctx context.Context, a *app, c *client.Client, t *tierqv1.Tenant, hasLimits bool) error {
	if err := c.PutTenant(ctx, t); err != nil {
		return err
	}
	stored, err := listedTenant(ctx, c, t.Name)
	if err != nil {
		return err
	}
	if hasLimits && stored.GetLeases() == nil {
		return code.New(code.MutationFenced, "the host runs an older version, which has ignored the quotas of "+
			"partitions, groups, leases and streams: upgrade every host, then repeat")
	}
	return a.print(tenantTable([]*tierqv1.Tenant{cmp.Or(stored, t)}, false))
}

// listedTenant returns nil if there is no such tenant.
func listedTenant(ctx context.Context, c *client.Client, name string) (*tierqv1.Tenant, error) {
	ts, err := c.ListTenants(ctx)
	for _, t := range ts {
		if t.Name == name {
			return t, nil
		}
	}
	return nil, err
}

func tenantList(a *app) *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "show the tenants with their quotas",
		Args:  cobra.NoArgs,
		RunE: a.calling(func(ctx context.Context, c *client.Client, _ []string) error {
			ts, err := c.ListTenants(ctx)
			if err != nil {
				return err
			}
			return a.print(tenantTable(ts, true))
		}),
	}
}

func tenantTable(ts []*tierqv1.Tenant, queues bool) *table {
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
	t := newTable(columns...)
	for _, one := range ts {
		row := []any{one.Name, one.MaxQueues, one.PublishRate}
		if queues {
			row = append(row, one.Queues)
		}
		row = append(row, one.MaxBytes)
		if queues {
			row = append(row, one.StoredBytes, max(one.ChargedBytes, one.StoredBytes)) // Older hosts charge no overhead.
		}
		for _, q := range []*tierqv1.QuotaUse{one.Partitions, one.Groups, one.Leases, one.Streams} {
			if row = append(row, q.GetLimit()); queues {
				row = append(row, q.GetUsed())
			}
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
