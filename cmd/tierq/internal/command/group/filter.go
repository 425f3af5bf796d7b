package group

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/view"
	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/internal/definitions"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func dryRunFlag(c *cobra.Command, dryRun *bool) {
	c.Flags().BoolVar(dryRun, "dry-run", false,
		"show which stored messages --filter matches, and any warnings, and change nothing")
}

// dryRunExamples is how many of the matching messages a dry run shows.
const dryRunExamples = 5

// tryFilter implements --dry-run of `group create` and `group configure`. It counts the stored messages that the filter
// matches, and shows the first few. It also prints the warnings of the change, if that is not nil.
func tryFilter(ctx context.Context, a *cli.App, queue string, filter *tierqv1.Filter,
	change *tierqv1.PreviewRequest) error {
	if filter.IsEmpty() {
		return cli.Usagef("--dry-run needs a --filter, such as --filter 'type=order.*'")
	}
	var preview *tierqv1.PreviewResponse
	if change != nil {
		var err error
		if preview, err = a.Warn(ctx, change, definitions.FirstGroupSkips); err != nil {
			return err
		}
	}
	return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		var stored, matched uint64
		req := &tierqv1.BrowseRequest{Queue: queue, Filter: filter, Count: true}
		for more := true; more; more = req.FromAddress != 0 {
			res, err := c.Browse(ctx, req)
			if err != nil {
				return err
			}
			stored, matched = stored+res.Count.Compared, matched+res.Count.Matched
			req.FromPartition, req.FromAddress = res.NextPartition, res.NextAddress
		}
		examples := cli.NewTable()
		if matched > 0 {
			var err error
			req = &tierqv1.BrowseRequest{Queue: queue, Filter: filter}
			if examples, _, err = view.Browse(ctx, a, c, req, uint32(min(matched, dryRunExamples))); err != nil {
				return err
			}
		}
		t := cli.NewTable("FILTER", "STORED", "MATCHED")
		if t.AddRow(view.FilterCell(filter), stored, matched); matched > dryRunExamples && !a.JSON {
			var flags advice.Flags
			for _, clause := range filter.Lines() {
				flags = append(flags, "--filter", clause)
			}
			defer a.Note("all matches: " + advice.In(a.Tenant, "tierq browse %s %s", queue, flags))
		}
		return printWithExamples(a, t.AddPreview(preview), examples)
	})
}

func printWithExamples(a *cli.App, t, examples *cli.Table) error {
	list, err := examples.JSONArray()
	if err != nil {
		return err
	}
	t.AddJSONField("examples", list)
	if err := a.PrintOne(t); err != nil || a.JSON || len(examples.Rows) == 0 {
		return err
	}
	fmt.Fprintln(a.Out)
	return a.Print(examples)
}
