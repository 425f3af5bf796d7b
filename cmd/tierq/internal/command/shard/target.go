package shard

import (
	"context"
	"strconv"
	"strings"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/node/doctor"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// target identifies one partition of a queue. tenant is empty if --tenant was not given, so that the token's tenant
// applies.
type target struct {
	tenant, queue string
	partition     uint32
	// catalog says that the target is the catalog instead. The other fields are then empty.
	catalog bool
}

func (t target) forDoctor() doctor.Partition {
	if t.catalog {
		return doctor.Catalog
	}
	return doctor.Partition{Tenant: t.tenant, Queue: t.queue, Number: t.partition}
}

func (t target) String() string { return t.forDoctor().String() }

func (t target) command(verb string, flags ...any) string {
	return t.forDoctor().Command(verb, flags...)
}

func (t target) kind() string {
	if t.catalog {
		return "catalog"
	}
	return "partition"
}

// cell is the target in a column PARTITION, which is empty for the catalog.
func (t target) cell() any {
	if t.catalog {
		return nil
	}
	return t.partition
}

func (t target) check(ctx context.Context, c *client.Client,
	progress func(*tierqv1.CheckRound)) (*tierqv1.CheckRound, error) {
	if t.catalog {
		return c.CheckCatalog(ctx, progress)
	}
	return c.CheckShard(ctx, t.queue, t.partition, progress)
}

func (t target) status(ctx context.Context, c *client.Client) (*tierqv1.CheckStatusResponse, error) {
	if t.catalog {
		return c.CatalogCheckStatus(ctx)
	}
	return c.CheckStatus(ctx, t.queue, t.partition)
}

func (t target) release(ctx context.Context, c *client.Client, host uint64) error {
	if t.catalog {
		return c.ReleaseCatalogReplica(ctx, host)
	}
	return c.ReleaseReplica(ctx, t.queue, t.partition, host)
}

// targetsOrCatalog is targets for a command that takes either a queue or --catalog.
func targetsOrCatalog(ctx context.Context, a *cli.App, args []string, in cli.PartitionFlag,
	ofCatalog bool) ([]target, error) {
	switch {
	case ofCatalog == (len(args) == 1):
		return nil, cli.Usagef("give either a queue or --catalog")
	case !ofCatalog:
		return targets(ctx, a, args[0], in)
	case in.Number != nil:
		return nil, cli.Usagef("the catalog has no partitions: leave out --partition")
	}
	return []target{{catalog: true}}, nil
}

// targets returns the partitions that a command should work on. QUEUE alone selects all partitions, and QUEUE/PARTITION
// or --partition selects one. The function does not check that a named partition exists, because the host does so in
// the later call.
func targets(ctx context.Context, a *cli.App, text string, in cli.PartitionFlag) ([]target, error) {
	name, number, named := strings.Cut(text, "/")
	if err := cli.CheckName("queue", name); err != nil {
		return nil, err
	}
	if named {
		n, err := strconv.ParseUint(number, 10, 32)
		if err != nil {
			return nil, cli.Usagef("partition %q: use a number from 0", number)
		}
		if in.Number != nil {
			return nil, cli.Usagef("%s names a partition: leave out --partition", text)
		}
		in.Number = new(uint32(n))
	}
	var all []target
	err := a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		q, err := c.LocateQueue(ctx, name)
		for _, p := range q.GetPartitions() {
			all = append(all, target{tenant: a.Tenant, queue: name, partition: p.Number})
		}
		return err
	})
	if in.Number != nil {
		all = []target{{tenant: a.Tenant, queue: name, partition: *in.Number}}
	}
	return all, err
}
