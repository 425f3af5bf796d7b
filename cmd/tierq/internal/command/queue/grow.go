package queue

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/internal/advice"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

func queueGrow(a *cli.App) *cobra.Command {
	var (
		partitions             uint32
		cancel, noWait, dryRun bool
		consent                cli.Consent
	)
	c := &cobra.Command{
		Use:   "grow QUEUE",
		Short: "add partitions to a queue without key order",
		Long: "Add partitions to a queue without key order, while the queue is in use. The fleet creates the new\n" +
			"partitions with all groups, and then opens them at once. Existing messages are not moved.\n\n" +
			"The operation continues if this command ends or a host fails; run the command again to wait for it.\n" +
			"--cancel removes the new partitions if they are not open yet.\n\n" +
			"A dedup id may map to another partition afterwards, so a publish that is repeated across the change\n" +
			"can be stored twice.\n\n" +
			"Most keys move to another partition, and leave their spent rate and their holds behind. If a group has\n" +
			"per-key limits or holds, the command warns of that, and asks first on a terminal.",
		Args: cli.QueueArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if cancel == cmd.Flags().Changed("partitions") {
				return cli.Usagef("give either --partitions N or --cancel")
			}
			if !cancel && partitions == 0 {
				return cli.Usagef("--partitions must be at least 1")
			}
			req := &tierqv1.PreviewRequest{
				Queue: args[0], Change: &tierqv1.PreviewRequest_GrowQueue{GrowQueue: partitions},
			}
			var preview *tierqv1.PreviewResponse
			switch {
			case cancel && dryRun:
				return cli.Usagef("--dry-run is for --partitions: --cancel affects no message")
			case dryRun:
				return a.DryRun(cmd.Context(), req)
			case !cancel:
				var err error
				preview, err = consent.AskBefore(cmd.Context(), a, req, "%s",
					"keys that move to another partition leave their per-key limits and holds behind")
				if err != nil {
					return err
				}
			}
			return a.WithClientFor(cmd.Context(), time.Minute, func(ctx context.Context, c *client.Client) error {
				var q *tierqv1.Queue
				var err error
				if cancel {
					q, err = c.CancelGrowth(ctx, args[0])
				} else if q, err = c.GrowQueue(ctx, args[0], partitions); err == nil && !noWait {
					q, err = awaitGrowth(ctx, a, c, q, partitions)
				}
				if err != nil {
					return err
				}
				return a.PrintOne(grownTable(q).AddPreview(&tierqv1.PreviewResponse{Warnings: preview.GetWarnings()}))
			})
		},
	}
	c.Flags().Uint32Var(&partitions, "partitions", 0, "new total number of partitions, at most 64")
	c.Flags().BoolVar(&cancel, "cancel", false, "remove the new partitions that are not open yet")
	c.Flags().BoolVar(&noWait, "no-wait", false, "start the operation, and do not wait for it to finish")
	c.Flags().BoolVar(&dryRun, "dry-run", false, "show the warnings about per-key limits and holds, and change nothing")
	consent.Register(c)
	return c
}

const (
	// growthPollInterval is how often awaitGrowth polls a queue that is getting more partitions.
	growthPollInterval = 100 * time.Millisecond
	// growthMissingTimeout is how long a queue may report no addition of partitions before awaitGrowth concludes that
	// the addition was cancelled. The delay is needed because the polled host may not have heard of the addition yet.
	growthMissingTimeout = 3 * time.Second
)

// awaitGrowth polls until the queue has the given number of partitions, and returns the grown queue. If ctx ends first,
// it returns an error, and the fleet continues to add the partitions.
func awaitGrowth(
	ctx context.Context, a *cli.App, c *client.Client, q *tierqv1.Queue, partitions uint32,
) (*tierqv1.Queue, error) {
	seen := time.Now()
	for len(q.GetPartitions()) < int(partitions) {
		if q.GetGrowingTo() != 0 {
			seen = time.Now()
		} else if time.Since(seen) > growthMissingTimeout {
			return nil, code.New(code.MutationFenced, "adding partitions to queue %q was cancelled", q.GetName())
		}
		select {
		case <-ctx.Done():
			return nil, code.Maybe(code.DeadlineExceeded, ctx.Err(),
				"queue %q has %d partitions and is still growing to %d: repeat the command to wait, or stop with "+
					"--cancel; %s shows what it waits for",
				q.GetName(), len(q.GetPartitions()), partitions, advice.Command("tierq queue describe %s", q.GetName()))
		case <-time.After(growthPollInterval):
		}
		have, err := c.LookUpQueue(ctx, q.GetName())
		if err != nil {
			if ctx.Err() != nil {
				continue
			}
			return nil, err
		}
		if have.GetId() != q.GetId() {
			return nil, code.New(code.UnknownQueue, "queue %q was deleted meanwhile", q.GetName())
		}
		q = have
	}
	return q, nil
}

func grownTable(q *tierqv1.Queue) *cli.Table {
	t := cli.NewTable("QUEUE", "RESULT", "PARTITIONS", "GROWING_TO")
	result, to := "has them", "-"
	if n := q.GetGrowingTo(); n != 0 {
		result, to = "growing", fmt.Sprint(n)
	}
	t.AddRow(q.GetName(), result, len(q.GetPartitions()), to)
	return t
}

func growthTable(g *tierqv1.Growth) *cli.Table {
	t := cli.NewTable("FROM", "TO", "PHASE", "SINCE", "HOST", "PARTITION", "SHARD", "WAITS_FOR")
	host, part, shard, waits := any("-"), any("-"), any("-"), g.GetWaits()
	if g.GetHost() != 0 {
		host = g.GetHost()
	}
	if g.GetShard() != 0 {
		part, shard = g.GetPartition(), g.GetShard()
	}
	if waits == "" {
		waits = "-"
	}
	t.AddRow(g.GetFrom(), g.GetTo(), g.GetPhase(), cli.Timestamp(g.GetBeganUnixMs()), host, part, shard, waits)
	return t
}
