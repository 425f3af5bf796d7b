package message

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/cmdline"
	"github.com/tierq/tierq/cmd/tierq/internal/view"
	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/node/notation"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func delayedCommand(a *cli.App) *cobra.Command {
	return cmdline.Parent("delayed", "list, cancel and reschedule delayed messages", delayedList(a), delayedCancel(a),
		delayedReschedule(a))
}

func delayedList(a *cli.App) *cobra.Command {
	var limit uint32
	var at cli.Cursor
	var in cli.PartitionFlag
	c := &cobra.Command{
		Use:   "list QUEUE",
		Short: "list delayed messages in the order in which they become due",
		Args:  cli.QueueArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if limit < 1 {
				return cli.Usagef("--limit %d: must be at least 1", limit)
			}
			if err := at.Check(in, true); err != nil {
				return err
			}
			req := &tierqv1.ListDelayedRequest{Queue: args[0], Partition: in.Number}
			if at.Address != 0 {
				req.After = &tierqv1.DelayedPosition{
					VisibleUnixMs: at.DueMs, Address: at.Address, Partition: at.Partition,
				}
			}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				return listDelayed(ctx, a, c, req, limit)
			})
		},
	}
	c.Flags().Uint32Var(&limit, "limit", 100, "maximum number of messages to list")
	at.Register(c)
	in.Register(c, cli.AllPartitions)
	return c
}

func listDelayed(
	ctx context.Context, a *cli.App, c *client.Client, req *tierqv1.ListDelayedRequest, limit uint32,
) error {
	rows, next, err := cli.ReadPages(limit, func(n uint32) ([]*tierqv1.DelayedMessage, bool, error) {
		req.Limit = n
		res, err := c.ListDelayed(ctx, req)
		req.After = res.GetNext()
		return res.GetMessages(), req.After != nil, err
	})
	if err != nil {
		return err
	}
	t := cli.NewTable("ADDRESS", "DUE", "PUBLISHED", "BYTES", "KEY", "PARTITION")
	for _, m := range rows {
		t.AddRow(m.Address, cli.Timestamp(m.VisibleUnixMs), cli.Timestamp(m.PublishedUnixMs), m.Bytes, string(m.Key),
			m.Partition)
		view.AddBinaryKey(t, m.Key)
	}
	cli.AddColumnIfUsed(t, "PRIORITY", rows, (*tierqv1.DelayedMessage).GetPriority)
	if next != nil {
		// The cursor of this list names the last row shown, and not the next row as in other lists.
		last := rows[len(rows)-1]
		return a.PrintPage(t, cli.Cursor{Partition: last.Partition, Address: last.Address, DueMs: last.VisibleUnixMs})
	}
	return a.Print(t)
}

// delayedArgs validates the arguments QUEUE ADDRESS and the flag --due. It returns the address, and the expected due
// time in Unix milliseconds, which is 0 without --due.
func delayedArgs(args []string, due string) (address, expected uint64, err error) {
	if err := cli.CheckName("queue", args[0]); err != nil {
		return 0, 0, err
	}
	if address, err = cli.ParseAddress(args[1]); err != nil || due == "" {
		return address, 0, err
	}
	at, err := notation.ParseTime(due)
	if err != nil || at.UnixMilli() <= 0 {
		return 0, 0, cli.Usagef("--due %q: it is a time as %s prints it",
			due, advice.Command("tierq delayed list %s --json", args[0]))
	}
	return address, uint64(at.UnixMilli()), nil
}

const dueUsage = "refuse unless the message is still due at this `TIME`, as printed by delayed list --json"

func delayedCancel(a *cli.App) *cobra.Command {
	var due string
	var in cli.PartitionFlag
	var dryRun bool
	c := &cobra.Command{
		Use:   "cancel QUEUE ADDRESS",
		Short: "delete a delayed message that is not due yet",
		RunE: func(cmd *cobra.Command, args []string) error {
			address, expected, err := delayedArgs(args, due)
			if err != nil {
				return err
			}
			if dryRun {
				return a.DryRun(cmd.Context(), &tierqv1.PreviewRequest{
					Queue: args[0], Partition: in.Number, Change: &tierqv1.PreviewRequest_CancelDelayed{
						CancelDelayed: &tierqv1.DelayedPreview{Address: address, ExpectedVisibleUnixMs: expected},
					},
				})
			}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				if err := c.CancelDelayed(ctx, &tierqv1.CancelDelayedRequest{Queue: args[0], Partition: in.Number,
					Address: address, ExpectedVisibleUnixMs: expected}); err != nil {
					return err
				}
				t := cli.NewTable("ADDRESS", "RESULT")
				t.AddRow(address, "cancelled")
				return a.PrintOne(t)
			})
		},
	}
	c.Flags().StringVar(&due, "due", "", dueUsage)
	in.Register(c, cli.OnlyPartition)
	c.Flags().BoolVar(&dryRun, "dry-run", false, "check that the message can be cancelled, and change nothing")
	return c
}

func delayedReschedule(a *cli.App) *cobra.Command {
	var due string
	var in cli.PartitionFlag
	var delay time.Duration
	c := &cobra.Command{
		Use:   "reschedule QUEUE ADDRESS --delay D",
		Short: "change when a delayed message is due",
		RunE: func(cmd *cobra.Command, args []string) error {
			address, expected, err := delayedArgs(args, due)
			if err != nil {
				return err
			}
			if delay < time.Millisecond {
				return cli.Usagef("give --delay: the new delay from now, at least 1ms")
			}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				res, err := c.RescheduleDelayed(ctx, &tierqv1.RescheduleDelayedRequest{
					Queue: args[0], Partition: in.Number, Address: address, ExpectedVisibleUnixMs: expected,
					DelayMs: uint64(delay.Milliseconds()),
				})
				if err != nil {
					return err
				}
				t := cli.NewTable("ADDRESS", "DUE")
				t.AddRow(res.Address, cli.Timestamp(res.VisibleUnixMs))
				return a.PrintOne(t)
			})
		},
	}
	c.Flags().StringVar(&due, "due", "", dueUsage)
	in.Register(c, cli.OnlyPartition)
	c.Flags().DurationVar(&delay, "delay", 0, "new delay, counted from now")
	return c
}
