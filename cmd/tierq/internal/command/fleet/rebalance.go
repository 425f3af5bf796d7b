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

func rebalanceCommand(a *cli.App) *cobra.Command {
	var dryRun, noWait bool
	c := &cobra.Command{
		Use:   "rebalance",
		Short: "spread replicas and leaders evenly over the hosts",
		Long: "Move the largest replicas off hosts that are short of space, move replicas from the hosts with the\n" +
			"most to the hosts with the fewest, and then spread the leaders. A host that is short of space gets\n" +
			"no replica. The replicas of a partition stay in different failure domains.\n\n" +
			"Only a few moves run at once, and the command starts the next ones as they finish. If the command\n" +
			"ends early, the started moves still finish; run the command again for the rest.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.WithClientFor(cmd.Context(), time.Hour, func(ctx context.Context, c *client.Client) error {
				plan, err := c.Rebalance(ctx, true)
				if err != nil {
					return cli.OnCancel(err, "no move was started")
				}
				if err := a.Print(rebalanceTable(plan)); err != nil {
					return err
				}
				if dryRun {
					noteObstacles(a, plan)
					return nil
				}
				return cli.OnCancel(rebalance(ctx, a, c, noWait),
					"the started moves continue in the fleet: run `tierq rebalance` again for the rest")
			})
		},
	}
	c.Flags().BoolVar(&dryRun, "dry-run", false, "show the planned moves, and change nothing")
	c.Flags().BoolVar(&noWait, "no-wait", false, "start as many moves as can run at once, and do not wait for them")
	return c
}

func rebalanceTable(p *tierqv1.RebalanceResponse) *cli.Table {
	t := cli.NewTable("MOVES", "QUEUE", "PARTITION", "SHARD", "FROM", "TO", "TENANT")
	for _, m := range p.Moves {
		t.AddRow("replica", m.Queue, m.Partition, m.Shard, m.FromHost, m.ToHost, m.Tenant)
	}
	for _, m := range p.Leaders {
		t.AddRow("leader", m.Queue, m.Partition, m.Shard, m.FromHost, m.ToHost, m.Tenant)
	}
	return t
}

// rebalance keeps starting replica moves until none is left, and then transfers the leaders. With noWait it returns
// after starting the first moves.
func rebalance(ctx context.Context, a *cli.App, c *client.Client, noWait bool) error {
	said := ""
	const goOn = ": run `tierq rebalance` again to continue"
	for {
		plan, err := c.Rebalance(ctx, false)
		if err != nil {
			if said != "" && !cli.IsCancelled(ctx) { // After Ctrl-C the caller prints its own advice.
				a.Note(said + goOn)
			}
			return err
		}
		if text := fmt.Sprintf("%d replicas are moving, %d are left to move", plan.UnderWay, len(plan.Moves)-int(plan.Started)); text != said {
			said = text
			fmt.Fprintln(a.Err, text)
		}
		switch {
		case noWait:
			noteObstacles(a, plan)
			return nil
		case plan.UnderWay == 0:
			noteObstacles(a, plan)
			return moveLeaders(ctx, c, plan.Leaders)
		}
		select {
		case <-ctx.Done():
			return cli.CheckFailed(said + goOn)
		case <-time.After(cli.PollInterval):
		}
	}
}

// noteObstacles prints on stderr what keeps the fleet from being balanced.
func noteObstacles(a *cli.App, plan *tierqv1.RebalanceResponse) {
	for _, note := range plan.Notes {
		a.Note(note)
	}
}

func moveLeaders(ctx context.Context, c *client.Client, moves []*tierqv1.LeaderMove) error {
	for _, m := range moves {
		if err := c.MoveLeader(ctx, m.Shard, m.ToHost); err != nil {
			return fmt.Errorf("leader of queue %s to host %d: %w", m.Queue, m.ToHost, err)
		}
	}
	return nil
}
