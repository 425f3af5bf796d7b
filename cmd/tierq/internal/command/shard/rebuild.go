package shard

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/node/doctor"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// catalogShard is the shard id of the catalog, which holds the fleet's metadata. --catalog selects this shard instead
// of a queue's.
const catalogShard = 1

func shardRebuild(a *cli.App) *cobra.Command {
	var host uint64
	var noWait, ofCatalog bool
	c := &cobra.Command{
		Use:   "rebuild [QUEUE[/PARTITION]] --host HOST",
		Short: "rebuild one host's replica from the other replicas",
		Long: "Rebuild a damaged replica on the same host, and wait until it is complete. The replica leaves its\n" +
			"shard, its data is deleted, and a new replica copies the state from the others. The queue has one\n" +
			"copy less in the meantime. The command is refused with REPLICA_NEEDED if the other replicas could\n" +
			"not keep the shard available. The fleet rebuilds a lost replica without this command.\n\n" +
			"The rebuild continues in the fleet if the command ends. The exit code is 4 if --timeout (default 1h)\n" +
			"ends first.",
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case host == 0:
				return cli.Usagef("give --host: the host whose replica is damaged, as `tierq doctor` shows")
			case ofCatalog == (len(args) == 1):
				return cli.Usagef("give either a queue or --catalog")
			}
			return a.WithClientFor(cmd.Context(), time.Hour, func(ctx context.Context, c *client.Client) error {
				shard := uint64(catalogShard)
				if !ofCatalog {
					var err error
					if shard, err = findShard(ctx, c, args[0]); err != nil {
						return err
					}
				}
				if err := c.RebuildReplica(ctx, shard, host); err != nil {
					return err
				}
				return awaitRebuild(ctx, a, c, shard, host, noWait)
			})
		},
	}
	f := c.Flags()
	f.Uint64Var(&host, "host", 0, "id of the host whose replica to rebuild")
	f.BoolVar(&noWait, "no-wait", false, "start the operation, and do not wait for it to finish")
	f.BoolVar(&ofCatalog, "catalog", false,
		"rebuild the replica of the catalog (the fleet's metadata) instead of a queue's")
	return c
}

// findShard returns the shard id of the partition that text names, as QUEUE or QUEUE/PARTITION. The partition may be
// left out only if the queue has just one.
func findShard(ctx context.Context, c *client.Client, text string) (uint64, error) {
	name, number, named := strings.Cut(text, "/")
	if err := cli.CheckName("queue", name); err != nil {
		return 0, err
	}
	q, err := c.LocateQueue(ctx, name)
	if err != nil {
		return 0, err
	}
	if !named && len(q.Partitions) > 1 {
		return 0, cli.Usagef("queue %s has %d partitions: name one, such as %s/0", name, len(q.Partitions), name)
	}
	partition := uint64(0)
	if named {
		if partition, err = strconv.ParseUint(number, 10, 32); err != nil {
			return 0, cli.Usagef("partition %q: must be a number from 0", number)
		}
	}
	for _, p := range q.Partitions {
		if uint64(p.Number) == partition {
			return p.Shard, nil
		}
	}
	return 0, cli.Usagef("queue %s has no partition %d", name, partition)
}

// awaitRebuild polls until the rebuild has ended, and prints its current step on stderr whenever that changes. With
// noWait it prints the current step once, and returns.
func awaitRebuild(ctx context.Context, a *cli.App, c *client.Client, shard, host uint64, noWait bool) error {
	said := "the rebuild has begun"
	for {
		l, err := c.ListHosts(ctx)
		if errors.Is(err, client.ErrTokenRefused) {
			return err
		}
		if err == nil {
			text := rebuildProgress(l.Moves, shard, host)
			if text == "" || noWait {
				t := cli.NewTable("SHARD", "HOST", "RESULT")
				result := "rebuilt"
				if text != "" {
					result = text
				}
				t.AddRow(shard, host, result)
				return a.PrintOne(t)
			}
			if text != said {
				said = text
				fmt.Fprintln(a.Err, text)
			}
		}
		select {
		case <-ctx.Done():
			return cli.CheckFailedf("%s: it continues in the fleet; `tierq host list --moves` shows the "+
				"progress", said)
		case <-time.After(cli.PollInterval):
		}
	}
}

// rebuildProgress returns a description of the rebuild's current step, or "" if the rebuild has ended.
func rebuildProgress(moves []*tierqv1.ReplicaMove, shard, host uint64) string {
	for _, m := range moves {
		if m.Shard == shard && m.FromHost == host {
			return doctor.RebuildStep(m.Step)
		}
	}
	return ""
}
