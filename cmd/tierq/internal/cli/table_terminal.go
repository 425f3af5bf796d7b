package cli

import "slices"

// TerminalView describes how a table is rearranged on a terminal. Pipes and JSON always get the table's own column
// names and order, because scripts depend on them.
type TerminalView struct {
	// First lists the columns to show first, in this order. A name that the table does not have is ignored.
	First []string
	// Headers maps a column's name to the header that a terminal shows instead. An empty header hides the column.
	Headers map[string]string
}

// forTerminal returns a copy of t that is rearranged according to t.Terminal. It returns t itself if the output is
// JSON, or is not a terminal.
func (a *App) forTerminal(t *Table) *Table {
	if a.JSON || !a.OutIsTerminal || t.Terminal == nil {
		return t
	}
	out := &Table{Rows: make([][]any, len(t.Rows))}
	rest := slices.DeleteFunc(slices.Clone(t.Columns), func(c string) bool {
		return slices.Contains(t.Terminal.First, c)
	})
	for _, column := range slices.Concat(t.Terminal.First, rest) {
		header, renamed := t.Terminal.Headers[column]
		if !renamed {
			header = column
		}
		at := slices.Index(t.Columns, column)
		if header == "" || at < 0 {
			continue
		}
		out.Columns = append(out.Columns, header)
		for i, row := range t.Rows {
			out.Rows[i] = append(out.Rows[i], row[at])
		}
	}
	return out
}
