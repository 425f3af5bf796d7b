package view

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// FilterCell formats a filter as one line for a table, with its clauses joined by "or".
func FilterCell(f *tierqv1.Filter) string { return strings.Join(f.Lines(), " or ") }

// addFilters adds the columns SKIPPED and FILTER to a table with a row for each group, if a group has a filter.
func addFilters(t *cli.Table, groups []*tierqv1.Group) {
	if !slices.ContainsFunc(groups, func(g *tierqv1.Group) bool { return !g.Config.GetFilter().IsEmpty() }) {
		return
	}
	t.Columns = append(t.Columns, "SKIPPED", "FILTER")
	for i, g := range groups {
		t.Rows[i] = append(t.Rows[i], g.Skipped, FilterCell(g.Config.GetFilter()))
	}
}

// SplitByPartition returns the groups to list in t, one for each row. If the argument split is false, the result is gs.
// Otherwise it has one element for each partition of each group, and t gets the column PARTITION.
func SplitByPartition(t *cli.Table, gs []*tierqv1.Group, split bool) []*tierqv1.Group {
	if !split {
		return gs
	}
	t.Columns = append(t.Columns, "PARTITION")
	var out []*tierqv1.Group
	for _, g := range gs {
		if len(g.Partitions) == 0 {
			out = append(out, g)
		}
		out = append(out, g.Partitions...)
	}
	return out
}

// WithPartition returns row, with g's partition appended if split is set. The row then fits a table that
// SplitByPartition has prepared.
func WithPartition(g *tierqv1.Group, split bool, row ...any) []any {
	if split {
		row = append(row, g.Partition)
	}
	return row
}

// GroupTable returns a table with one row for each group, with its home and its message counts over all partitions.
func GroupTable(gs []*tierqv1.Group) *cli.Table { return GroupTableByPartition(gs, false) }

// GroupTableByPartition is like GroupTable, but if split is set, the table has one row for each partition of each
// group.
func GroupTableByPartition(gs []*tierqv1.Group, split bool) *cli.Table {
	t := cli.NewTable("GROUP", "ID", "HOME", "EPOCH", "FLOOR", "UNFINISHED", "IN_FLIGHT", "RETRYING", "DEAD", "ACKED",
		"WAITING", "HOME_API")
	gs = SplitByPartition(t, gs, split)
	for _, g := range gs {
		t.Rows = append(t.Rows, WithPartition(g, split, g.Name, g.Id, g.HomeHost, g.Epoch, g.Floor, g.Unfinished,
			g.InFlight, g.Retrying, g.Dead, g.Acked, g.WaitingReceives, g.HomeApi))
	}
	AddStateColumns(t, gs, "GROUP", "PARTITION", "ID", "HOME", "EPOCH", "FLOOR", "UNFINISHED")
	addFilters(t, gs)
	AddLossColumns(t, gs)
	return t
}

// FetchGrowth returns the progress of adding partitions to a queue. It returns nil if no partitions are being added, or
// if the call fails.
func FetchGrowth(ctx context.Context, c *client.Client, queue string) *tierqv1.Growth {
	gs, err := c.Growths(ctx, queue)
	if err != nil || len(gs) == 0 {
		return nil
	}
	return gs[0]
}

// NoteUnreachableHomes prints a note on stderr for each group with a home that has not answered. Only the home knows
// the newest leases, so IN_FLIGHT may be too low for such a group.
func NoteUnreachableHomes(a *cli.App, groups []*tierqv1.Group) {
	for _, g := range groups {
		if g.HomeUnheard {
			a.Note(fmt.Sprintf("a home of group %s has not answered: IN_FLIGHT leaves its newest leases out",
				g.Name))
		}
	}
}
