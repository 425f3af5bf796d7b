package main

import (
	"context"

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
		Args: queueArgs(cobra.ExactArgs(1)),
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
		Args:  queueArgs(cobra.ExactArgs(1)),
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
		Use:   "configure QUEUE",
		Short: "change options of a queue; without flags, show them",
		Long:  "Change the options whose flags are given, and show all. The change is refused when somebody else has made one meanwhile.",
		Args:  queueArgs(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := options.check(); err != nil {
				return err
			}
			return a.withClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				q, err := c.DescribeQueue(ctx, args[0])
				if err != nil {
					return err
				}
				if err := layout.check(q); err != nil {
					return err
				}
				want := proto.CloneOf(q.Options)
				options.apply(want)
				if !proto.Equal(want, q.Options) {
					if q, err = c.ConfigureQueue(ctx, args[0], want); err != nil {
						return err
					}
				}
				t := newTable("QUEUE", "VERSION")
				t.add(q.Name, q.Options.GetVersion())
				return a.printOptions(withOptionColumns(t, q.Options))
			})
		},
	}
	layout.add(c)
	options.add(c)
	return c
}
