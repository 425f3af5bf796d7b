package fleet

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func replicateCommand(a *cli.App) *cobra.Command {
	var dryRun, noWait bool
	c := &cobra.Command{
		Use:   "replicate",
		Short: "replicate the queues of a single server to the hosts that have joined it",
		Long: "Turn a single server into a replicated fleet. Every queue with one replica, in every tenant, gets\n" +
			"two full replicas and a witness. If the fleet has three full hosts, each queue gets three full\n" +
			"replicas instead. The other hosts must have joined first. The queues stay in use.\n\n" +
			"The command waits until all queues are replicated. The work continues in the fleet if the command\n" +
			"ends; run the command again to see the progress. The exit code is 4 if --timeout (default 1h) ends\n" +
			"first.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.WithClientFor(cmd.Context(), time.Hour, func(ctx context.Context, c *client.Client) error {
				res, err := c.Replicate(ctx, dryRun)
				if err != nil {
					return err
				}
				if err := a.Print(replicateTable(res)); err != nil || dryRun || noWait {
					return err
				}
				return awaitReplication(ctx, a, c, res)
			})
		},
	}
	c.Flags().BoolVar(&dryRun, "dry-run", false, "show the queues that would be replicated, and change nothing")
	c.Flags().BoolVar(&noWait, "no-wait", false, "start the operation, and do not wait for it to finish")
	return c
}

func replicateTable(res *tierqv1.ReplicateResponse) *cli.Table {
	t := cli.NewTable("QUEUE", "TENANT", "PARTITIONS_LEFT", "REPLICAS", "WITNESSES")
	for _, q := range res.Queues {
		t.AddRow(q.Queue, q.Tenant, q.PartitionsLeft, res.Replicas, res.Witnesses)
	}
	return t
}

// awaitReplication polls until every partition is replicated, and prints the progress on stderr whenever it changes.
func awaitReplication(ctx context.Context, a *cli.App, c *client.Client, res *tierqv1.ReplicateResponse) error {
	for said := ""; ; {
		if text := replicationProgress(res); text != said {
			said = text
			fmt.Fprintln(a.Err, text)
		}
		if res.PartitionsLeft == 0 {
			return nil
		}
		var err error
		select {
		case <-ctx.Done():
		case <-time.After(cli.PollInterval):
			res, err = c.Replicate(ctx, false)
		}
		if ctx.Err() != nil {
			return cli.CheckFailed(said + ": replication continues in the fleet; run `tierq replicate` again to watch")
		}
		if err != nil {
			return err
		}
	}
}

func replicationProgress(res *tierqv1.ReplicateResponse) string {
	if res.PartitionsLeft == 0 {
		return "every queue is replicated"
	}
	text := fmt.Sprintf("partitions left to replicate, the catalog included: %d", res.PartitionsLeft)
	if res.Blocked != "" {
		text += "; " + res.Blocked
	}
	return text
}
