package group

import (
	"bufio"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/view"
	"github.com/tierq/tierq/queue/client"
)

func groupClaim(a *cli.App) *cobra.Command {
	var (
		o       client.ClaimOptions
		release bool
		output  string
		in      cli.PartitionFlag
	)
	c := &cobra.Command{
		Use:   "claim QUEUE GROUP --min-idle DURATION",
		Short: "take over messages that are leased to idle consumers",
		Long: "Take over leased messages that have been idle for at least --min-idle, and print them as `tierq\n" +
			"receive` does. A message is idle since its delivery, or since the last extension of its lease. The\n" +
			"longest idle messages come first.\n\n" +
			"Each claim counts as an attempt, and a message with no attempts left becomes a dead letter. The\n" +
			"previous consumer's receipt becomes invalid. With --release, the claimed messages are released at\n" +
			"once, so that any consumer can receive them.",
		Args: cli.GroupArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case !cmd.Flags().Changed("min-idle"):
				return cli.Usagef("give --min-idle: how long a leased message must have been idle; 0s claims any " +
					"leased message")
			case o.MinIdle < 0 || o.MinIdle > 12*time.Hour || o.Lease < 0 || o.Lease > 12*time.Hour:
				return cli.Usagef("--min-idle and --lease must be 0 to 12h")
			case o.Max < 1 || o.Max > 1000:
				return cli.Usagef("--max %d: must be 1 to 1000", o.Max)
			case output != "body" && output != "json":
				return cli.Usagef("--output %q: must be body or json", output)
			}
			if a.JSON {
				output = "json"
			}
			o.Partition = in.Number
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				return claim(ctx, a, c, args[0], args[1], o, release, output)
			})
		},
	}
	f := c.Flags()
	f.DurationVar(&o.MinIdle, "min-idle", 0,
		"minimum time since a message was delivered, or since its lease was last extended")
	f.IntVar(&o.Max, "max", 1, "maximum number of messages, up to 1000")
	f.StringVar(&o.Consumer, "consumer", "", "name of the consumer that takes over the messages")
	f.DurationVar(&o.Lease, "lease", 0,
		"how long the messages stay hidden from other consumers (default: the group's lease)")
	f.BoolVar(&release, "release", false, "release the messages at once, so that any consumer can receive them")
	f.StringVar(&output, "output", "body", "output format: body or json")
	in.Register(c, cli.AllPartitions)
	return c
}

func claim(
	ctx context.Context, a *cli.App, c *client.Client, queue, group string, o client.ClaimOptions, release bool,
	output string,
) error {
	got, err := c.ClaimIdle(ctx, queue, group, o)
	if err != nil {
		return err
	}
	out := bufio.NewWriter(a.Out)
	var receipts []string
	for _, d := range got.Deliveries {
		receipts = append(receipts, d.Receipt)
		if err := view.WriteDelivery(a, out, output, d); err != nil {
			return fmt.Errorf("write a message: %w", err)
		}
	}
	if err := out.Flush(); err != nil {
		return fmt.Errorf("write messages: %w", err)
	}
	released := 0
	if release && len(receipts) > 0 {
		var rs []client.Settled
		rs, err = c.Release(ctx, queue, group, receipts...)
		for _, s := range rs {
			if s.Err == nil {
				released++
			}
		}
	}
	fmt.Fprintf(a.Err, "claimed %d, released %d, dead-lettered %d, settled meanwhile %d\n", len(got.Deliveries),
		released, got.Dead, got.Skipped)
	return err
}
