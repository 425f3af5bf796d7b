package queue

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/option"
	"github.com/tierq/tierq/internal/definitions"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func queuePurge(a *cli.App) *cobra.Command {
	var req tierqv1.PurgeQueueRequest
	var in cli.PartitionFlag
	var dryRun bool
	c := &cobra.Command{
		Use:   "purge QUEUE",
		Short: "delete all messages, or those up to an address, for every group",
		Long: "Delete a queue's messages for every group, including leased, delayed and dead ones. A later ack of a\n" +
			"purged message has no effect. Messages that are published during the purge stay.",
		Args: cli.QueueArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if req.All == (req.ToAddress > 0) {
				return cli.Usagef("give either --all or --to ADDRESS")
			}
			req.Queue, req.Partition = args[0], in.Number
			if dryRun {
				preview := &tierqv1.PreviewRequest{Queue: req.Queue, Partition: req.Partition}
				if preview.Change = (&tierqv1.PreviewRequest_PurgeTo{PurgeTo: req.ToAddress}); req.All {
					preview.Change = &tierqv1.PreviewRequest_PurgeAll{PurgeAll: true}
				}
				return a.DryRun(cmd.Context(), preview)
			}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				res, err := c.PurgeQueue(ctx, &req)
				if err != nil {
					return err
				}
				t := cli.NewTable("QUEUE", "PURGED", "PURGED_TO")
				t.AddRow(args[0], res.Purged, res.PurgedTo)
				return a.PrintDeleted(t, res.Loss, "purged %s")
			})
		},
	}
	c.Flags().BoolVar(&req.All, "all", false, "delete all messages that are stored now")
	c.Flags().Uint64Var(&req.ToAddress, "to", 0, "delete all messages up to this address (offset)")
	in.Register(c, "all; required with --to if the queue has several partitions")
	cli.DryRunFlag(c, &dryRun)
	return c
}

func queuePause(a *cli.App) *cobra.Command {
	return queueSwitch(a, "pause",
		"pause delivery from a queue; publishing, current leases and acks still work", (*client.Client).PauseQueue)
}

func queueResume(a *cli.App) *cobra.Command {
	return queueSwitch(a, "resume", "resume delivery from a paused queue", (*client.Client).ResumeQueue)
}

func queueSwitch(
	a *cli.App, use, short string, do func(*client.Client, context.Context, string) (*tierqv1.Queue, error),
) *cobra.Command {
	return &cobra.Command{
		Use:   use + " QUEUE",
		Short: short,
		Args:  cli.QueueArgs,
		RunE: a.ClientRunE(func(ctx context.Context, c *client.Client, args []string) error {
			q, err := do(c, ctx, args[0])
			if err != nil {
				return err
			}
			t := cli.NewTable("QUEUE", "PAUSED", "VERSION")
			t.AddRow(q.Name, q.Options.GetPaused(), q.Options.GetVersion())
			return a.PrintOne(t)
		}),
	}
}

func queueConfigure(a *cli.App) *cobra.Command {
	var options option.Flags[*tierqv1.QueueOptions]
	var layout layoutFlags
	var consent cli.Consent
	c := &cobra.Command{
		Use:   "configure [QUEUE]",
		Short: "change a queue's options or replica layout, or show the options if no flag is given",
		Long: "Change the options whose flags you give, and show all options. The command refuses if someone else\n" +
			"changes the queue at the same time.\n\n" +
			"Another mode, a shorter retention or a lower limit can delete stored messages. The command then\n" +
			"warns with their number, and asks first on a terminal. --dry-run only counts them.\n\n" +
			"--replicas and --witnesses change the queue's layout, its number of full replicas and witnesses,\n" +
			"while the queue is in use. The command waits until the change is complete. The change continues in\n" +
			"the fleet if the command ends; run the command again to see the progress. The exit code is 4 if\n" +
			"--timeout (default 1h) ends first.\n\n" +
			"--all without --replicas and --witnesses shows the default layout for new queues, and how many\n" +
			"partitions still have to change.",
		Args: layout.checkArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if layout.all {
				return configureAllQueues(cmd.Context(), a, &layout)
			}
			if err := options.Check(); err != nil {
				return err
			}
			return configureQueue(cmd.Context(), a, args[0], &options, &layout, &consent)
		},
	}
	layout.add(c)
	options.Register(c)
	consent.Register(c)
	return c
}

func configureQueue(ctx context.Context, a *cli.App, name string, options *option.Flags[*tierqv1.QueueOptions],
	layout *layoutFlags, consent *cli.Consent) error {
	var q *tierqv1.Queue
	var change *tierqv1.LayoutChange
	err := a.WithClient(ctx, func(ctx context.Context, c *client.Client) (err error) {
		if q, err = c.DescribeQueue(ctx, name); err != nil {
			return err
		}
		change, err = layout.change(layoutOf(q))
		return cmp.Or(layout.check(q), err)
	})
	if err != nil {
		return err
	}
	want := proto.CloneOf(q.Options)
	options.Apply(want)
	req := &tierqv1.PreviewRequest{Queue: name, Change: &tierqv1.PreviewRequest_ConfigureQueue{ConfigureQueue: want}}
	if layout.dryRun && layout.otherFlag != "" {
		return a.DryRun(ctx, req)
	}
	var preview *tierqv1.PreviewResponse
	if definitions.KeepsLess(q.Options, want) {
		preview, err = consent.AskBefore(ctx, a, req, "the new options delete %s",
			"the new options can delete messages")
		if err != nil {
			return err
		}
	}
	var res *tierqv1.ChangeLayoutResponse
	err = a.WithClient(ctx, func(ctx context.Context, c *client.Client) (err error) {
		// Call ChangeLayout only if there is something to change or wait for. An older host lacks that call, and flags
		// that merely repeat the current layout must still work with such a host.
		changes := change.Replicas != 0 || change.Cancel || change.DryRun ||
			layout.concernLayout() && q.PartitionsChanging > 0
		if changes && !proto.Equal(want, q.Options) {
			// Try the layout change as a dry run first, so that the options stay unchanged if it is refused.
			trial := proto.CloneOf(change)
			trial.DryRun = true
			_, err = c.ChangeLayout(ctx, name, trial)
		}
		if err == nil && !proto.Equal(want, q.Options) {
			q, err = c.ConfigureQueue(ctx, name, want)
		}
		if err == nil && changes {
			res, err = c.ChangeLayout(ctx, name, change)
		}
		return err
	})
	switch r := (layoutChange{a, name}); {
	case err != nil:
		return err
	case layout.dryRun:
		return r.printForecast(res)
	case layout.cancel && res.Queues == 0 && res.PartitionsLeft == 0:
		a.Note("the queue has no unfinished layout change, and keeps its layout of " + layoutOf(q).String())
	case res != nil && layout.noWait:
		fmt.Fprintln(a.Err, layoutProgress(res))
	case res != nil:
		if _, err := r.await(ctx, res); err != nil {
			return err
		}
	}
	t := cli.NewTable("QUEUE", "VERSION")
	t.AddRow(q.Name, q.Options.GetVersion())
	return a.PrintVertical(option.AddColumns(t, q.Options).AddPreview(preview))
}
