package main

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
)

// cursor is --cursor: the place at which a list that was cut goes on. Its text is PARTITION:ADDRESS, and for delayed
// messages PARTITION:ADDRESS:DUE. People only copy it.
type cursor struct {
	partition      uint32
	address, dueMs uint64
}

func (c *cursor) add(cmd *cobra.Command) {
	cmd.Flags().Var(c, "cursor",
		"continue a truncated list; the cursor is printed on stderr, and as next_cursor in --json")
}

// String implements pflag.Value.
func (c *cursor) String() string {
	switch {
	case c.address == 0:
		return ""
	case c.dueMs == 0:
		return fmt.Sprintf("%d:%d", c.partition, c.address)
	}
	return fmt.Sprintf("%d:%d:%d", c.partition, c.address, c.dueMs)
}

// Set implements pflag.Value. The empty text is the start, so that a loop needs no special first round.
func (c *cursor) Set(text string) error {
	var n [3]uint64
	for i, part := range strings.SplitN(text, ":", len(n)) {
		n[i], _ = strconv.ParseUint(part, 10, 64) // The comparison below finds every mistake.
	}
	if *c = (cursor{uint32(n[0]), n[1], n[2]}); c.String() != text {
		return usagef("copy the cursor from the output of the truncated list")
	}
	return nil
}

// Type implements pflag.Value.
func (c *cursor) Type() string { return "cursor" }

// check refuses the cursor of another kind of list, or of another partition than that of --partition.
func (c *cursor) check(in partitionFlag, delayed bool) error {
	if c.address != 0 && (delayed != (c.dueMs != 0) || in.given != nil && *in.given != c.partition) {
		return usagef("--cursor %s belongs to another list: repeat the command that printed it", c)
	}
	return nil
}

// maxPage is the most rows that a host gives in one answer.
const maxPage = 1000

// readPages calls page until it has limit rows or the list ends. If the list goes on, next is the first row that was
// left out. Reading that row is the only way to know: a host's place to go on from may have nothing behind it.
func readPages[T any](
	limit uint32, page func(n uint32) (rows []*T, more bool, err error),
) (rows []*T, next *T, _ error) {
	for more := true; more; {
		var got []*T
		var err error
		if got, more, err = page(min(limit-uint32(len(rows)), maxPage-1) + 1); err != nil {
			return nil, nil, err
		}
		if rows = append(rows, got...); uint64(len(rows)) > uint64(limit) {
			return rows[:limit], rows[limit], nil
		}
	}
	return rows, nil, nil
}

// printCut prints a list that goes on at a cursor.
func (a *app) printCut(t *table, at cursor) error {
	t.also("next_cursor", at.String())
	return a.printPart(t,
		"the list is truncated after row %d: continue with --cursor %s, or raise --limit", len(t.rows), &at)
}

// printPart prints a list that is not whole, and says so on stderr and in the last object of --json.
func (a *app) printPart(t *table, format string, args ...any) error {
	t.also("cut", true)
	err := a.print(t)
	a.complain(fmt.Sprintf(format, args...))
	return err
}
