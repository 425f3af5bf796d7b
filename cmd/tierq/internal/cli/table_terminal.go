package cli

import "slices"

// TerminalView is how a table differs for a person. Pipes and JSON keep the frozen names and order of the columns.
type TerminalView struct {
	// First are the columns that come first, in this order. The table may lack some.
	First []string
	// Headers replace the names of columns. The header "" hides its column.
	Headers map[string]string
}

// forTerminal returns the table as a terminal shows it, or the table itself for a script.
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
