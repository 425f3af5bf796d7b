package shard

import (
	"context"
	"strconv"
	"strings"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/node/doctor"
	"github.com/tierq/tierq/queue/client"
)

// target is one partition of a queue. The tenant is empty if the token decides.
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

// targets returns the partitions that QUEUE, QUEUE/PARTITION, or QUEUE with --partition names. The host that gets a
// call for a named partition checks that the partition exists.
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
