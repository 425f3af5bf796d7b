package main

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func groupHolds(a *app) *cobra.Command {
	var limit uint32
	var at cursor
	var in partitionFlag
	c := &cobra.Command{
		Use:   "holds QUEUE GROUP",
		Short: "list the holds on a group and its keys",
		Long: "List the holds that consumers' releases have put on a group and its keys. SCOPE is group or key.\n" +
			"PARTITION and ADDRESS name the message whose release set the hold, or ADDRESS is 0.",
		Args: groupArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if limit < 1 {
				return usagef("--limit %d: must be at least 1", limit)
			}
			if err := at.check(in, false); err != nil {
				return err
			}
			req := &tierqv1.ListHoldsRequest{Queue: args[0], Group: args[1], Partition: in.given}
			return a.withClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				return a.listHolds(ctx, c, req, at, limit)
			})
		},
	}
	c.Flags().Uint32Var(&limit, "limit", 100, "maximum number of holds to list")
	at.add(c)
	in.add(c, allPartitions)
	return c
}

// listHolds reads one hold beyond the limit in a call of its own, because only a page has a cursor, and a cursor may
// have nothing behind it.
func (a *app) listHolds(ctx context.Context, c *client.Client, req *tierqv1.ListHoldsRequest, at cursor,
	limit uint32) error {
	t := newTable("SCOPE", "KEY", "UNTIL", "PARTITION", "ADDRESS")
	for {
		left := limit - uint32(len(t.rows))
		req.FromPartition, req.FromPosition, req.Limit = at.partition, at.address, min(max(left, 1), maxPage)
		res, err := c.ListHolds(ctx, req)
		if err != nil {
			return err
		}
		if left == 0 && len(res.Holds) > 0 {
			return a.printCut(t, at)
		}
		for _, h := range res.Holds {
			scope := "key"
			if len(h.Key) == 0 {
				scope = "group"
			}
			t.add(scope, string(h.Key), stamp(h.UntilUnixMs), h.Partition, h.Address)
			alsoBinaryKey(t, h.Key)
		}
		if at = (cursor{partition: res.NextPartition, address: res.NextPosition}); at.address == 0 {
			return a.print(t)
		}
	}
}

// holdsNamed is how many holds a person is told of after a retry.
const holdsNamed = 5

// noteHolds names the holds that keep the messages of a retry back.
func (a *app) noteHolds(req *tierqv1.ActOnMessagesRequest, holds []*tierqv1.Hold) {
	group := cmp.Or(req.Group, queue.DefaultGroup)
	for _, h := range holds[:min(len(holds), holdsNamed)] {
		what := "the whole group"
		if len(h.Key) > 0 {
			what = "a key" // The command shows the key, safely quoted.
		}
		lift := advice.Command("tierq group lift %s %s %s", req.Queue, group, advice.Hold(h.Key))
		a.complain(fmt.Sprintf("%s is still on hold until %s, so its messages are not delivered: %s lifts the hold",
			what, cell(stamp(h.UntilUnixMs)), lift))
	}
	if len(holds) > holdsNamed {
		a.complain("more keys are on hold: " + advice.Command("tierq group holds %s %s", req.Queue, group) +
			" lists them")
	}
}
