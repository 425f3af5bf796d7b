package main

import "slices"

// terminalView is how a table differs for a person. Pipes and JSON keep the frozen names and order of the columns.
type terminalView struct {
	// first are the columns that come first, in this order. The table may lack some.
	first []string
	// headers replace the names of columns. The header "" hides its column.
	headers map[string]string
}

// forPerson returns the table as a terminal shows it, or the table itself for a script.
func (a *app) forPerson(t *table) *table {
	if a.json || !a.outIsTerminal || t.terminal == nil {
		return t
	}
	out := &table{rows: make([][]any, len(t.rows))}
	rest := slices.DeleteFunc(slices.Clone(t.columns), func(c string) bool {
		return slices.Contains(t.terminal.first, c)
	})
	for _, column := range slices.Concat(t.terminal.first, rest) {
		header, renamed := t.terminal.headers[column]
		if !renamed {
			header = column
		}
		at := slices.Index(t.columns, column)
		if header == "" || at < 0 {
			continue
		}
		out.columns = append(out.columns, header)
		for i, row := range t.rows {
			out.rows[i] = append(out.rows[i], row[at])
		}
	}
	return out
}
