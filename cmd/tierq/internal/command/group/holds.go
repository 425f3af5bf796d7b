package group

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/view"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func groupHolds(a *cli.App) *cobra.Command {
	var limit uint32
	var at cli.Cursor
	var in cli.PartitionFlag
	c := &cobra.Command{
		Use:   "holds QUEUE GROUP",
		Short: "list the holds on a group and its keys",
		Long: "List the holds that consumers' releases have put on a group and its keys. SCOPE is group or key.\n" +
			"PARTITION and ADDRESS name the message whose release set the hold, or ADDRESS is 0.",
		Args: cli.GroupArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if limit < 1 {
				return cli.Usagef("--limit %d: must be at least 1", limit)
			}
			if err := at.Check(in, false); err != nil {
				return err
			}
			req := &tierqv1.ListHoldsRequest{Queue: args[0], Group: args[1], Partition: in.Number}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				return listHolds(ctx, a, c, req, at, limit)
			})
		},
	}
	c.Flags().Uint32Var(&limit, "limit", 100, "maximum number of holds to list")
	at.Register(c)
	in.Register(c, cli.AllPartitions)
	return c
}

// listHolds prints up to limit holds, starting at the given cursor. After the limit is reached, it asks for one more
// hold in a separate call to learn whether the list continues. A cursor alone does not tell, because the host may
// return one even if no hold follows. The call must be separate because the API returns a cursor only for a whole page.
func listHolds(ctx context.Context, a *cli.App, c *client.Client, req *tierqv1.ListHoldsRequest, at cli.Cursor,
	limit uint32) error {
	t := cli.NewTable("SCOPE", "KEY", "UNTIL", "PARTITION", "ADDRESS")
	for {
		left := limit - uint32(len(t.Rows))
		req.FromPartition, req.FromPosition, req.Limit = at.Partition, at.Address, min(max(left, 1), cli.MaxPage)
		res, err := c.ListHolds(ctx, req)
		if err != nil {
			return err
		}
		if left == 0 && len(res.Holds) > 0 {
			return a.PrintPage(t, at)
		}
		for _, h := range res.Holds {
			scope := "key"
			if len(h.Key) == 0 {
				scope = "group"
			}
			t.AddRow(scope, string(h.Key), cli.Timestamp(h.UntilUnixMs), h.Partition, h.Address)
			view.AddBinaryKey(t, h.Key)
		}
		if at = (cli.Cursor{Partition: res.NextPartition, Address: res.NextPosition}); at.Address == 0 {
			return a.Print(t)
		}
	}
}
