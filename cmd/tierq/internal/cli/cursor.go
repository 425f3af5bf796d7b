package cli

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
)

// Cursor is --cursor: the place at which a list that was cut goes on. Its text is PARTITION:ADDRESS, and for delayed
// messages PARTITION:ADDRESS:DUE. People only copy it.
type Cursor struct {
	Partition      uint32
	Address, DueMs uint64
}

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

// Set implements pflag.Value. The empty text is the start, so that a loop needs no special first round.
func (c *Cursor) Set(text string) error {
	var n [3]uint64
	for i, part := range strings.SplitN(text, ":", len(n)) {
		n[i], _ = strconv.ParseUint(part, 10, 64) // The comparison below finds every mistake.
	}
	if *c = (Cursor{uint32(n[0]), n[1], n[2]}); c.String() != text {
		return Usagef("copy the cursor from the output of the truncated list")
	}
	return nil
}

// Type implements pflag.Value.
func (c *Cursor) Type() string { return "cursor" }

// Check refuses the cursor of another kind of list, or of another partition than that of --partition.
func (c *Cursor) Check(in PartitionFlag, delayed bool) error {
	if c.Address != 0 && (delayed != (c.DueMs != 0) || in.Number != nil && *in.Number != c.Partition) {
		return Usagef("--cursor %s belongs to another list: repeat the command that printed it", c)
	}
	return nil
}

// MaxPage is the most rows that a host gives in one answer.
const MaxPage = 1000

// ReadPages calls page until it has limit rows or the list ends. If the list goes on, next is the first row that was
// left out. Reading that row is the only way to know: a host's place to go on from may have nothing behind it.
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

// PrintPage prints a list that goes on at a cursor.
func (a *App) PrintPage(t *Table, at Cursor) error {
	t.AddJSONField("next_cursor", at.String())
	return a.PrintTruncated(t,
		"the list is truncated after row %d: continue with --cursor %s, or raise --limit", len(t.Rows), &at)
}

// PrintTruncated prints a list that is not whole, and says so on stderr and in the last object of --json.
func (a *App) PrintTruncated(t *Table, format string, args ...any) error {
	t.AddJSONField("cut", true)
	err := a.Print(t)
	a.Note(fmt.Sprintf(format, args...))
	return err
}
