package message

import (
	"cmp"
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/view"
	"github.com/tierq/tierq/internal/advice"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func browseCommand(a *cli.App) *cobra.Command {
	var from uint64
	var limit uint32
	var at cli.Cursor
	var in cli.PartitionFlag
	var which queryFlags
	var group string
	var unmatched bool
	c := &cobra.Command{
		Use:   "browse QUEUE [GROUP]",
		Short: "search and view messages without consuming them",
		Long: "List stored messages in order of address (offset), including delayed, leased and dead ones. The\n" +
			"command consumes nothing. The table shows the first 64 bytes of each body; --json prints the whole\n" +
			"body and the headers. The column TRACE_ID appears if a message has a traceparent header, and\n" +
			"PRIORITY if a message has a priority.\n\n" +
			"A message is listed if it meets all conditions. If you name a group, or use --state, --reason or\n" +
			"--consumer, each row also shows the message's state in the group.",
		Args: cli.QueueArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if limit < 1 {
				return cli.Usagef("--limit %d: must be at least 1", limit)
			}
			if err := at.Check(in, false); err != nil {
				return err
			}
			query, err := which.query(cmd)
			if err = cmp.Or(cli.CheckQueueAndGroup(args[0], group), err); err != nil {
				return err
			}
			if query != nil || group != "" || unmatched {
				return find(cmd.Context(), a, &tierqv1.FindMessagesRequest{
					Queue: args[0], Partition: in.Number, Group: group, Query: query, Unmatched: unmatched,
					FromPartition: at.Partition, FromAddress: cmp.Or(at.Address, from),
				}, limit)
			}
			req := &tierqv1.BrowseRequest{
				Queue: args[0], Partition: in.Number, FromPartition: at.Partition,
				FromAddress: cmp.Or(at.Address, from),
			}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				return browse(ctx, a, c, req, limit)
			})
		},
	}
	c.Flags().Uint64Var(&from, "from", 0, "start at this address (offset)")
	c.Flags().Uint32Var(&limit, "limit", 100, "maximum number of messages to list")
	c.Flags().StringVar(&group, "group", "", "show each message's state in this group")
	c.Flags().BoolVar(&unmatched, "unmatched", false, "only messages that matched no group's filter")
	which.add(c)
	at.Register(c)
	in.Register(c, "all partitions in turn")
	return c
}

func browse(ctx context.Context, a *cli.App, c *client.Client, req *tierqv1.BrowseRequest, limit uint32) error {
	t, next, err := view.Browse(ctx, a, c, req, limit)
	switch {
	case err != nil:
		return err
	case next != nil:
		return a.PrintPage(t, cli.Cursor{Partition: next.Partition, Address: next.Address})
	}
	return a.Print(t)
}

func lookupCommand(a *cli.App) *cobra.Command {
	var in cli.PartitionFlag
	c := &cobra.Command{
		Use:   "lookup QUEUE PRODUCER SEQ",
		Short: "check whether a publish was stored, by producer and sequence number",
		Long: "Check whether a publish was stored. PRODUCER is the producer's id, and SEQ is the sequence number of\n" +
			"the publish. OUTCOME is one of:\n\n" +
			"    stored            the message was stored at ADDRESS\n" +
			"    not-stored        the message was not stored, and can still be published\n" +
			"    forgotten         SEQ is too old: the partition no longer has a record of it\n" +
			"    unknown-producer  the producer never published here, or has been forgotten\n\n" +
			"In a script, take PRODUCER from the field producer_string of `tierq browse --json`, because jq and\n" +
			"JavaScript round large numbers.",
		Args: cli.QueueArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			producer, err := strconv.ParseUint(args[1], 10, 64)
			if err != nil || producer == 0 {
				return cli.Usagef("producer %q: must be the producer's number, as %s shows it",
					args[1], advice.Command("tierq browse %s", args[0]))
			}
			seq, err := strconv.ParseUint(args[2], 10, 63)
			if err != nil || seq == 0 {
				return cli.Usagef("seq %q: must be a number from 1", args[2])
			}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				res, err := c.LookupPublish(ctx, args[0], producer, seq, in.List()...)
				if err != nil {
					return err
				}
				t := cli.NewTable("OUTCOME", "ADDRESS", "EXISTS", "PRODUCER_EPOCH", "LOW", "LAST_SEQ")
				t.AddRow(res.Outcome, res.Address, res.Exists,
					cli.WideID(res.ProducerEpoch), cli.WideID(res.Low), cli.WideID(res.LastSeq))
				return a.PrintOne(t)
			})
		},
	}
	in.Register(c, cli.OnlyPartition)
	return c
}
