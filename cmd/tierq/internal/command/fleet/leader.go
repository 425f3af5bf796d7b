package fleet

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/cmdline"
	"github.com/tierq/tierq/node/doctor"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

func leaderCommand(a *cli.App) *cobra.Command {
	return cmdline.Parent("leader", "show the leaders of a queue's partitions", leaderGet(a))
}

func leaderGet(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "get QUEUE",
		Short: "show each partition's leader, Raft term (LEADER_EPOCH) and quorum state; the exit code is 4 if a " +
			"partition has no leader",
		Args: cli.QueueArgs,
		RunE: a.ClientRunE(func(ctx context.Context, c *client.Client, args []string) error {
			q, err := c.DescribeQueue(ctx, args[0])
			if err != nil {
				return err
			}
			a.FillDataCopies(ctx, q, nil)
			t := cli.NewTable("LEADER_ID", "LEADER_EPOCH", "QUORUM_STATE", "DATA_COPIES", "PARTITION", "SHARD",
				"LEADER_API")
			led := len(q.Partitions) > 0
			for _, p := range q.Partitions {
				t.AddRow(p.LeaderHost, p.LeaderEpoch, doctor.QuorumName(p.QuorumState), p.DataCopies, p.Number, p.Shard,
					p.LeaderApi)
				led = led && cli.HasLeader(p)
			}
			if err := a.Print(t); err != nil {
				return err
			}
			if !led {
				return code.New(code.NoLeader, "")
			}
			return nil
		}),
	}
}
