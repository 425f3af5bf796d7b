package cli

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
)

// Cursor is the value of --cursor: the position at which a truncated list continues. Its text form is
// PARTITION:ADDRESS, or PARTITION:ADDRESS:DUE for delayed messages. Users only copy a cursor from the previous output,
// and never write one. The zero value is the start of the list.
type Cursor struct {
	Partition      uint32
	Address, DueMs uint64
}

// Register adds the flag --cursor to cmd, with c as its value.
func (c *Cursor) Register(cmd *cobra.Command) {
	cmd.Flags().Var(c, "cursor",
		"continue a truncated list; the cursor is printed on stderr, and as next_cursor in --json")
}

// String implements pflag.Value.
func (c *Cursor) String() string {
	switch {
	case c.Address == 0:
		return ""
	case c.DueMs == 0:
		return fmt.Sprintf("%d:%d", c.Partition, c.Address)
	}
	return fmt.Sprintf("%d:%d:%d", c.Partition, c.Address, c.DueMs)
}

// Set implements pflag.Value. An empty text means the start of the list, so that a script's paging loop needs no
// special case for the first page.
func (c *Cursor) Set(text string) error {
	var n [3]uint64
	for i, part := range strings.SplitN(text, ":", len(n)) {
		n[i], _ = strconv.ParseUint(part, 10, 64) // The comparison with c.String() below catches any parse error.
	}
	if *c = (Cursor{uint32(n[0]), n[1], n[2]}); c.String() != text {
		return Usagef("copy the cursor from the output of the truncated list")
	}
	return nil
}

// Type implements pflag.Value.
func (c *Cursor) Type() string { return "cursor" }

// Check returns a usage error if the cursor comes from another kind of list, or from a different partition than
// --partition names. The argument delayed is true for a list of delayed messages, the only kind whose cursors have a
// due time.
func (c *Cursor) Check(in PartitionFlag, delayed bool) error {
	if c.Address != 0 && (delayed != (c.DueMs != 0) || in.Number != nil && *in.Number != c.Partition) {
		return Usagef("--cursor %s belongs to another list: repeat the command that printed it", c)
	}
	return nil
}

// MaxPage is the maximum number of rows that a host returns in one response.
const MaxPage = 1000

// ReadPages calls the function page repeatedly until the number of rows reaches the limit, or the list ends. If the
// list has more rows, ReadPages also returns the first row beyond the limit. ReadPages fetches that extra row because a
// host may return a continuation position even if no rows follow.
func ReadPages[T any](
	limit uint32, page func(n uint32) (rows []*T, more bool, err error),
) (rows []*T, next *T, _ error) {
	for more := true; more; {
		var got []*T
		var err error
		if got, more, err = page(min(limit-uint32(len(rows)), MaxPage-1) + 1); err != nil {
			return nil, nil, err
		}
		if rows = append(rows, got...); uint64(len(rows)) > uint64(limit) {
			return rows[:limit], rows[limit], nil
		}
	}
	return rows, nil, nil
}

// PrintPage prints one page of a longer list. It tells the user the cursor at which the list continues, both on stderr
// and in the JSON field next_cursor.
func (a *App) PrintPage(t *Table, at Cursor) error {
	t.AddJSONField("next_cursor", at.String())
	return a.PrintTruncated(t,
		"the list is truncated after row %d: continue with --cursor %s, or raise --limit", len(t.Rows), &at)
}

// PrintTruncated prints a list that is incomplete. It prints the formatted explanation on stderr, and with --json it
// adds "cut": true to the last object.
func (a *App) PrintTruncated(t *Table, format string, args ...any) error {
	t.AddJSONField("cut", true)
	err := a.Print(t)
	a.Note(fmt.Sprintf(format, args...))
	return err
}
