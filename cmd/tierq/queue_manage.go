package main

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func queuePurge(a *app) *cobra.Command {
	var req tierqv1.PurgeQueueRequest
	var in partitionFlag
	c := &cobra.Command{
		Use:   "purge QUEUE",
		Short: "remove all messages, or those up to an address, for every group",
		Long: "Remove messages whatever groups do with them: leased, delayed and dead ones too. A consumer that holds one finds its\n" +
			"ack without effect. Messages that are published meanwhile stay.",
		Args: queueArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if req.All == (req.ToAddress > 0) {
				return usagef("say --all, or --to ADDRESS")
			}
			req.Queue, req.Partition = args[0], in.given
			return a.withClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				res, err := c.PurgeQueue(ctx, &req)
				if err != nil {
					return err
				}
				t := newTable("QUEUE", "PURGED", "PURGED_TO")
				t.add(args[0], res.Purged, res.PurgedTo)
				return a.printOne(t)
			})
		},
	}
	c.Flags().BoolVar(&req.All, "all", false, "all that is there now")
	c.Flags().Uint64Var(&req.ToAddress, "to", 0, "everything up to this address")
	in.add(c, "all; --to needs it when there are several")
	return c
}

func queuePause(a *app) *cobra.Command {
	return queueSwitch(a, "pause", "hand out nothing from a queue; publishing, acks and leases go on", (*client.Client).PauseQueue)
}

func queueResume(a *app) *cobra.Command {
	return queueSwitch(a, "resume", "hand out from a queue again", (*client.Client).ResumeQueue)
}

func queueSwitch(a *app, use, short string, do func(*client.Client, context.Context, string) (*tierqv1.Queue, error)) *cobra.Command {
	return &cobra.Command{
		Use:   use + " QUEUE",
		Short: short,
		Args:  queueArgs,
		RunE: a.calling(func(ctx context.Context, c *client.Client, args []string) error {
			q, err := do(c, ctx, args[0])
			if err != nil {
				return err
			}
			t := newTable("QUEUE", "PAUSED", "VERSION")
			t.add(q.Name, q.Options.GetPaused(), q.Options.GetVersion())
			return a.printOne(t)
		}),
	}
}

func queueConfigure(a *app) *cobra.Command {
	var options optionFlags[*tierqv1.QueueOptions]
	var layout layoutFlags
	c := &cobra.Command{
		Use:   "configure [QUEUE]",
		Short: "change options or the layout of a queue; without flags, show the options",
		Long: "Change the options whose flags are given, and show all. The change is refused when somebody else has\n" +
			"made one meanwhile.\n\n" +
			"--replicas and --witnesses move the queue to another layout while it is used, and wait for that. The\n" +
			"fleet goes on when this command ends: run it again to watch. Exit 4 when --timeout (default 1h) ends\n" +
			"first. --all without a layout shows the layout of new queues, and what is left to change.",
		Args: layout.checkArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if layout.all {
				return a.configureAll(cmd.Context(), &layout)
			}
			if err := options.check(); err != nil {
				return err
			}
			return a.configureQueue(cmd.Context(), args[0], &options, &layout)
		},
	}
	layout.add(c)
	options.add(c)
	return c
}

func (a *app) configureQueue(ctx context.Context, name string, options *optionFlags[*tierqv1.QueueOptions],
	layout *layoutFlags) error {
	var q *tierqv1.Queue
	var res *tierqv1.ChangeLayoutResponse
	err := a.withClient(ctx, func(ctx context.Context, c *client.Client) (err error) {
		if q, err = c.DescribeQueue(ctx, name); err != nil {
			return err
		}
		change, err := layout.change(layoutOf(q))
		if err = cmp.Or(layout.check(q), err); err != nil {
			return err
		}
		// An older host knows no change of layout, and takes flags that repeat what the queue has.
		changes := change.Replicas != 0 || change.Cancel || change.DryRun ||
			layout.concernLayout() && q.PartitionsChanging > 0
		want := proto.CloneOf(q.Options)
		options.apply(want)
		if changes && !proto.Equal(want, q.Options) { // A refused layout must leave the options too.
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
	switch r := (relayout{a, name}); {
	case err != nil:
		return err
	case layout.dryRun:
		return r.printForecast(res)
	case layout.cancel && res.Queues == 0 && res.PartitionsLeft == 0:
		a.complain("the queue has no unfinished change of layout, and keeps its layout of " + layoutOf(q).String())
	case res != nil && layout.noWait:
		fmt.Fprintln(a.err, layoutProgress(res))
	case res != nil:
		if _, err := r.await(ctx, res); err != nil {
			return err
		}
	}
	t := newTable("QUEUE", "VERSION")
	t.add(q.Name, q.Options.GetVersion())
	return a.printOptions(withOptionColumns(t, q.Options))
}
