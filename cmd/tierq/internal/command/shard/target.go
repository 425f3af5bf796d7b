package shard

import (
	"context"
	"strconv"
	"strings"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/node/doctor"
	"github.com/tierq/tierq/queue/client"
)

// target identifies one partition of a queue. tenant is empty if --tenant was not given, so that the token's tenant
// applies.
type target struct {
	tenant, queue string
	partition     uint32
}

func (t target) forDoctor() doctor.Partition {
	return doctor.Partition{Tenant: t.tenant, Queue: t.queue, Number: t.partition}
}

func (t target) String() string { return t.forDoctor().String() }

func (t target) command(verb string, flags ...any) string {
	return t.forDoctor().Command(verb, flags...)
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
			all = append(all, target{a.Tenant, name, p.Number})
		}
		return err
	})
	if in.Number != nil {
		all = []target{{a.Tenant, name, *in.Number}}
	}
	return all, err
}
