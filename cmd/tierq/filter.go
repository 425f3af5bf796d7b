package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/internal/advice"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// filterCell writes a filter in one line.
func filterCell(f *tierqv1.Filter) string { return strings.Join(f.Lines(), " or ") }

// parseFilter returns nil without clauses.
func parseFilter(clauses []string) (*tierqv1.Filter, error) {
	if clauses == nil {
		return nil, nil
	}
	f, err := tierqv1.ParseFilter(clauses...)
	if err != nil {
		return nil, usagef("--%s", code.Of(err).Text)
	}
	return f, nil
}

func dryRunFlag(c *cobra.Command, dryRun *bool) {
	c.Flags().BoolVar(dryRun, "dry-run", false, "show which stored messages --filter matches, and change nothing")
}

// dryRunExamples is how many of the matching messages a dry run shows.
const dryRunExamples = 5

// tryFilter counts the stored messages that a filter matches, and shows the first of them.
func (a *app) tryFilter(ctx context.Context, queue string, filter *tierqv1.Filter) error {
	if filter.IsEmpty() {
		return usagef("--dry-run needs a --filter, such as --filter 'type=order.*'")
	}
	return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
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
		examples := newTable()
		if matched > 0 {
			var err error
			req = &tierqv1.BrowseRequest{Queue: queue, Filter: filter}
			if examples, _, err = a.browseTable(ctx, c, req, uint32(min(matched, dryRunExamples))); err != nil {
				return err
			}
		}
		t := newTable("FILTER", "STORED", "MATCHED")
		if t.add(filterCell(filter), stored, matched); matched > dryRunExamples && !a.json {
			var flags advice.Flags
			for _, clause := range filter.Lines() {
				flags = append(flags, "--filter", clause)
			}
			defer a.complain("all matches: " + advice.In(a.tenant, "tierq browse %s %s", queue, flags))
		}
		return a.printWithExamples(t, examples)
	})
}

func (a *app) printWithExamples(t, examples *table) error {
	list, err := examples.array()
	if err != nil {
		return err
	}
	t.also("examples", list)
	if err := a.printOne(t); err != nil || a.json || len(examples.rows) == 0 {
		return err
	}
	fmt.Fprintln(a.out)
	return a.print(examples)
}

// addFilters adds the columns SKIPPED and FILTER to a table with a row for each group, if a group has a filter.
func addFilters(t *table, groups []*tierqv1.Group) {
	if !slices.ContainsFunc(groups, func(g *tierqv1.Group) bool { return !g.Config.GetFilter().IsEmpty() }) {
		return
	}
	t.columns = append(t.columns, "SKIPPED", "FILTER")
	for i, g := range groups {
		t.rows[i] = append(t.rows[i], g.Skipped, filterCell(g.Config.GetFilter()))
	}
}
