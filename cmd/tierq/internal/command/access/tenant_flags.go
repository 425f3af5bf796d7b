package access

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/internal/advice"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// quotaFlags holds the quota flags that `tenant put`, `tenant create` and `tenant configure` share.
type quotaFlags struct {
	cmd                                 *cobra.Command
	queues, rate                        uint32
	bytes                               uint64
	partitions, groups, leases, streams uint32
}

func (q *quotaFlags) add(c *cobra.Command) {
	q.cmd = c
	const anyNumber, byDefault = "; 0 means no limit", "; 0 means the default"
	f := c.Flags()
	f.Uint32Var(&q.queues, "max-queues", 0, "maximum number of queues"+anyNumber)
	f.Uint64Var(&q.bytes, "max-bytes", 0, "maximum bytes stored in all of the tenant's queues"+anyNumber)
	f.Uint32Var(&q.rate, "publish-rate", 0,
		"maximum messages per second that the tenant may publish through each host"+anyNumber)
	f.Uint32Var(&q.partitions, "max-partitions", 0,
		"maximum number of partitions in all of the tenant's queues"+byDefault)
	f.Uint32Var(&q.groups, "max-groups", 0,
		"maximum number of groups on each host, counting a group once per partition"+byDefault)
	f.Uint32Var(&q.leases, "max-leases", 0, "maximum number of leased messages on each host"+byDefault)
	f.Uint32Var(&q.streams, "max-streams", 0,
		"maximum number of streams and waiting receive calls on each host"+byDefault)
}

// hasTotals reports whether --max-queues, --max-bytes or --publish-rate was given. A PutTenant call always replaces
// these three quotas together.
func (q *quotaFlags) hasTotals() bool {
	given := q.cmd.Flags().Changed
	return given("max-queues") || given("max-bytes") || given("publish-rate")
}

// hasLimits reports whether --max-partitions, --max-groups, --max-leases or --max-streams was given. A PutTenant call
// leaves each of these quotas unchanged unless the request sets it.
func (q *quotaFlags) hasLimits() bool {
	given := q.cmd.Flags().Changed
	return given("max-partitions") || given("max-groups") || given("max-leases") || given("max-streams")
}

// The method over returns the tenant to store: the quotas of the existing tenant, overridden by the flags that were
// given. The existing tenant, which is the second argument, may be nil.
func (q *quotaFlags) over(name string, have *tierqv1.Tenant) *tierqv1.Tenant {
	t := &tierqv1.Tenant{
		Name: name, MaxQueues: have.GetMaxQueues(), MaxBytes: have.GetMaxBytes(), PublishRate: have.GetPublishRate(),
	}
	whenGiven(q.cmd, "max-queues", &t.MaxQueues, q.queues)
	whenGiven(q.cmd, "max-bytes", &t.MaxBytes, q.bytes)
	whenGiven(q.cmd, "publish-rate", &t.PublishRate, q.rate)
	whenGiven(q.cmd, "max-partitions", &t.MaxPartitions, &q.partitions)
	whenGiven(q.cmd, "max-groups", &t.MaxGroups, &q.groups)
	whenGiven(q.cmd, "max-leases", &t.MaxLeases, &q.leases)
	whenGiven(q.cmd, "max-streams", &t.MaxStreams, &q.streams)
	return t
}

// compare returns an error for the first quota flag whose value differs from the existing tenant's quota. As in every
// create command, the value 0 counts as not given.
func (q *quotaFlags) compare(have *tierqv1.Tenant) error {
	for _, quota := range []struct {
		flag       string
		have, want uint64
	}{
		{"max-queues", uint64(have.MaxQueues), uint64(q.queues)},
		{"max-bytes", have.MaxBytes, q.bytes},
		{"publish-rate", uint64(have.PublishRate), uint64(q.rate)},
		{"max-partitions", uint64(have.Partitions.GetLimit()), uint64(q.partitions)},
		{"max-groups", uint64(have.Groups.GetLimit()), uint64(q.groups)},
		{"max-leases", uint64(have.Leases.GetLimit()), uint64(q.leases)},
		{"max-streams", uint64(have.Streams.GetLimit()), uint64(q.streams)},
	} {
		if quota.want != 0 && quota.want != quota.have {
			return cli.CheckFailedf("tenant %q exists with --%s %d, not %d: change it with %s",
				have.Name, quota.flag, quota.have, quota.want,
				advice.Command("tierq tenant configure %s --%s %d", have.Name, quota.flag, quota.want))
		}
	}
	return nil
}

// quotaCommand completes c as a command that takes a tenant's name and the quota flags. The callback plan receives the
// existing tenant, or nil if there is none. It returns the tenant to store, or nil to change nothing. The callback show
// prints the resulting tenant.
func quotaCommand(a *cli.App, c *cobra.Command, show func(*cli.Table) error,
	plan func(q *quotaFlags, name string, have *tierqv1.Tenant) (*tierqv1.Tenant, error)) *cobra.Command {
	var quotas quotaFlags
	quotas.add(c)
	c.RunE = a.ClientRunE(func(ctx context.Context, cl *client.Client, args []string) error {
		have, err := listedTenant(ctx, cl, args[0])
		if err != nil {
			return err
		}
		want, err := plan(&quotas, args[0], have)
		if err == nil && want != nil {
			have, err = putTenant(ctx, cl, want, quotas.hasLimits())
		}
		if err != nil {
			return err
		}
		return show(tenantTable([]*tierqv1.Tenant{have}, false))
	})
	return c
}

// whenGiven sets *field to value if the user has given the named flag.
func whenGiven[T any](c *cobra.Command, flag string, field *T, value T) {
	if c.Flags().Changed(flag) {
		*field = value
	}
}
