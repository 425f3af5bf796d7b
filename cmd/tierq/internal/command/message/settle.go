package message

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/cmdline"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

func settleCommand(a *cli.App) *cobra.Command {
	return cmdline.Parent("settle", "ack, nack, release, reject or extend received messages, by receipt",
		settleAck(a), settleNack(a), settleRelease(a), settleReject(a), settleExtend(a))
}

// maxReceipts is the maximum number of receipts that one command accepts.
const maxReceipts = 1000

// settleFunc makes the API call of one subcommand of `tierq settle`: ack, nack, release, reject or extend.
type settleFunc func(ctx context.Context, c *client.Client, queue, group string, receipts []string) ([]client.Settled,
	error)

// settleOne returns a subcommand of `tierq settle`, which takes the arguments QUEUE RECEIPT... and makes the API call
// through the given settleFunc. The function check validates the subcommand's own flags before the fleet is contacted.
func settleOne(a *cli.App, use, short string, check func() error, do settleFunc) *cobra.Command {
	var group string
	c := &cobra.Command{
		Use:   use + " QUEUE RECEIPT...",
		Short: short,
		Long: strings.ToUpper(short[:1]) + short[1:] + ".\n\n" +
			"A RECEIPT (SQS: receipt handle) identifies one lease. `tierq receive --json` prints it.",
		RunE: func(cmd *cobra.Command, args []string) error {
			if n := len(args) - 1; n > maxReceipts {
				return cli.Usagef("%d receipts are too many: give at most %d", n, maxReceipts)
			}
			if err := cli.CheckQueueAndGroup(args[0], group); err != nil {
				return err
			}
			if err := check(); err != nil {
				return err
			}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				results, err := do(ctx, c, args[0], group, args[1:])
				t := cli.NewTable("ADDRESS", "RESULT", "ALREADY", "RECEIPT")
				var warning string
				for _, r := range results {
					result := code.OK.String()
					if r.Err != nil {
						result = r.Err.Code.String()
					}
					t.AddRow(r.Address, result, r.Already, r.Receipt)
					warning = cmp.Or(warning, r.Warning)
				}
				if warning != "" {
					a.Note("warning: " + warning)
				}
				return errors.Join(a.Print(t), err)
			})
		},
	}
	c.Flags().StringVar(&group, "group", "", "consumer group (default: the queue's default group)")
	return c
}

func noCheck() error { return nil }

func settleAck(a *cli.App) *cobra.Command {
	var o client.AckOptions
	c := settleOne(a, "ack", "acknowledge messages as processed (SQS: delete them)", noCheck,
		func(ctx context.Context, c *client.Client, queue, group string, receipts []string) ([]client.Settled, error) {
			return c.AckWith(ctx, queue, group, o, receipts...)
		})
	c.Flags().BoolVar(&o.AcrossHomes, "across-homes", false,
		"also accept a receipt from a host that has crashed, unless the message was redelivered")
	c.Flags().BoolVar(&o.Late, "late", false,
		"finish the message even if it was nacked, was redelivered, or is a dead letter in its group")
	return c
}

const detailHelp = "stack or output for the job's history, which keeps its first and last 4 KiB"

func settleNack(a *cli.App) *cobra.Command {
	var delay time.Duration
	var f client.Failure
	c := settleOne(a, "nack", "report a failed attempt, so that the messages are retried", func() error {
		if delay < -1 || delay > 365*24*time.Hour {
			return cli.Usagef("--delay must be 0 up to the queue's --max-delay, which is at most 365d")
		}
		return nil
	}, func(ctx context.Context, c *client.Client, queue, group string, receipts []string) ([]client.Settled, error) {
		return c.NackWith(ctx, queue, group, delay, f, receipts...)
	})
	c.Flags().DurationVar(&delay, "delay", -1,
		"delay before the messages are redelivered (default: the group's backoff)")
	c.Flags().StringVar(&f.Reason, "reason", "", "failure reason, shown with the retrying message or dead letter")
	c.Flags().StringVar(&f.Detail, "detail", "", detailHelp)
	return c
}

func settleRelease(a *cli.App) *cobra.Command {
	var delay time.Duration
	var hold string
	c := settleOne(a, "release", "return messages for redelivery, without counting a failed attempt", func() error {
		switch scope := client.Scope(hold); {
		case delay < 0 || delay > 365*24*time.Hour:
			return cli.Usagef("--delay must be 0 up to the queue's --max-delay, which is at most 365d")
		case scope == client.ScopeMessage:
		case scope != client.ScopeKey && scope != client.ScopeGroup:
			return cli.Usagef("--hold %q: must be key or group", hold)
		case delay == 0 || delay > client.MaxHold:
			return cli.Usagef("--hold lasts as long as --delay: give a delay above 0, at most 12h")
		}
		return nil
	}, func(ctx context.Context, c *client.Client, queue, group string, receipts []string) ([]client.Settled, error) {
		o := client.ReleaseOptions{Delay: delay, Hold: client.Scope(hold)}
		return c.ReleaseWith(ctx, queue, group, o, receipts...)
	})
	c.Flags().DurationVar(&delay, "delay", 0, "delay before the messages are redelivered (default: no delay)")
	c.Flags().StringVar(&hold, "hold", "",
		"also put the message's key, or the whole group, on hold during --delay: key or group")
	return c
}

func settleReject(a *cli.App) *cobra.Command {
	var f client.Failure
	c := settleOne(a, "reject", "move messages to the dead letters now, without further attempts", noCheck,
		func(ctx context.Context, c *client.Client, queue, group string, receipts []string) ([]client.Settled, error) {
			return c.RejectWith(ctx, queue, group, f, receipts...)
		})
	c.Flags().StringVar(&f.Reason, "reason", "", "failure reason, shown with the dead letter")
	c.Flags().StringVar(&f.Detail, "detail", "", detailHelp)
	return c
}

func settleExtend(a *cli.App) *cobra.Command {
	var lease time.Duration
	c := settleOne(a, "extend", "extend the leases of messages (SQS: change the visibility timeout)", func() error {
		if lease <= 0 || lease > 12*time.Hour {
			return cli.Usagef("give --lease: above 0, at most 12h")
		}
		return nil
	}, func(ctx context.Context, c *client.Client, queue, group string, receipts []string) ([]client.Settled, error) {
		return c.Extend(ctx, queue, group, lease, receipts...)
	})
	c.Flags().DurationVar(&lease, "lease", 0, "new length of the leases, counted from now")
	return c
}
