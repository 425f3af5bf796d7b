package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/node/notation"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func delayedCommand(a *app) *cobra.Command {
	return parent("delayed", "list, cancel and reschedule delayed messages", delayedList(a), delayedCancel(a), delayedReschedule(a))
}

func delayedList(a *app) *cobra.Command {
	var limit uint32
	var at cursor
	var in partitionFlag
	c := &cobra.Command{
		Use:   "list QUEUE",
		Short: "list delayed messages in the order in which they become due",
		Args:  queueArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if limit < 1 {
				return usagef("--limit %d: must be at least 1", limit)
			}
			if err := at.check(in, true); err != nil {
				return err
			}
			req := &tierqv1.ListDelayedRequest{Queue: args[0], Partition: in.given}
			if at.address != 0 {
				req.After = &tierqv1.DelayedPosition{
					VisibleUnixMs: at.dueMs, Address: at.address, Partition: at.partition,
				}
			}
			return a.withClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				return a.listDelayed(ctx, c, req, limit)
			})
		},
	}
	c.Flags().Uint32Var(&limit, "limit", 100, "maximum number of messages to list")
	at.add(c)
	in.add(c, allPartitions)
	return c
}

func (a *app) listDelayed(ctx context.Context, c *client.Client, req *tierqv1.ListDelayedRequest, limit uint32) error {
	rows, next, err := readPages(limit, func(n uint32) ([]*tierqv1.DelayedMessage, bool, error) {
		req.Limit = n
		res, err := c.ListDelayed(ctx, req)
		req.After = res.GetNext()
		return res.GetMessages(), req.After != nil, err
	})
	if err != nil {
		return err
	}
	t := newTable("ADDRESS", "DUE", "PUBLISHED", "BYTES", "KEY", "PARTITION")
	for _, m := range rows {
		t.add(m.Address, stamp(m.VisibleUnixMs), stamp(m.PublishedUnixMs), m.Bytes, string(m.Key), m.Partition)
		alsoBinaryKey(t, m.Key)
	}
	addIfUsed(t, "PRIORITY", rows, (*tierqv1.DelayedMessage).GetPriority)
	if next != nil {
		last := rows[len(rows)-1] // This list goes on behind a message, not at one.
		return a.printCut(t, cursor{partition: last.Partition, address: last.Address, dueMs: last.VisibleUnixMs})
	}
	return a.print(t)
}

// delayedArgs checks QUEUE ADDRESS and --due.
func delayedArgs(args []string, due string) (address, expected uint64, err error) {
	if err := checkName("queue", args[0]); err != nil {
		return 0, 0, err
	}
	if address, err = parseAddress(args[1]); err != nil || due == "" {
		return address, 0, err
	}
	at, err := notation.ParseTime(due)
	if err != nil || at.UnixMilli() <= 0 {
		return 0, 0, usagef("--due %q: it is a time as %s prints it",
			due, advice.Command("tierq delayed list %s --json", args[0]))
	}
	return address, uint64(at.UnixMilli()), nil
}

const dueUsage = "refuse unless the message is still due at this `TIME`, as printed by delayed list --json"

func delayedCancel(a *app) *cobra.Command {
	var due string
	var in partitionFlag
	c := &cobra.Command{
		Use:   "cancel QUEUE ADDRESS",
		Short: "delete a delayed message that is not due yet",
		RunE: func(cmd *cobra.Command, args []string) error {
			address, expected, err := delayedArgs(args, due)
			if err != nil {
				return err
			}
			return a.withClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				if err := c.CancelDelayed(ctx, &tierqv1.CancelDelayedRequest{Queue: args[0], Partition: in.given, Address: address, ExpectedVisibleUnixMs: expected}); err != nil {
					return err
				}
				t := newTable("ADDRESS", "RESULT")
				t.add(address, "cancelled")
				return a.printOne(t)
			})
		},
	}
	c.Flags().StringVar(&due, "due", "", dueUsage)
	in.add(c, onlyPartition)
	return c
}

func delayedReschedule(a *app) *cobra.Command {
	var due string
	var in partitionFlag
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
				return usagef("give --delay: the new delay from now, at least 1ms")
			}
			return a.withClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				res, err := c.RescheduleDelayed(ctx, &tierqv1.RescheduleDelayedRequest{
					Queue: args[0], Partition: in.given, Address: address, ExpectedVisibleUnixMs: expected, DelayMs: uint64(delay.Milliseconds()),
				})
				if err != nil {
					return err
				}
				t := newTable("ADDRESS", "DUE")
				t.add(res.Address, stamp(res.VisibleUnixMs))
				return a.printOne(t)
			})
		},
	}
	c.Flags().StringVar(&due, "due", "", dueUsage)
	in.add(c, onlyPartition)
	c.Flags().DurationVar(&delay, "delay", 0, "new delay, counted from now")
	return c
}
