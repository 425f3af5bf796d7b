package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/tierq/tierq/internal/escape"
	"github.com/tierq/tierq/node/notation"
)

// Table is the result of a command, in rows. As text it has aligned columns under upper-case headers. With --json it is
// an array of objects whose keys are the headers in lower case. Scripts depend on the names and the order of the
// columns, so new columns must be added at the end.
type Table struct {
	Columns []string
	Rows    [][]any
	// extras holds the fields that appear only in JSON, by row index.
	extras map[int][]field
	// Terminal reorders, renames or hides columns on a terminal. If it is nil, a terminal shows the same columns as a
	// pipe.
	Terminal *TerminalView
}

type field struct {
	name  string
	value any
}

// WideID marks a cell as a number that may use all 64 bits, such as a producer id. JavaScript and jq round numbers
// above 2^53, so the JSON output repeats the value as a string in a second field, NAME_string. A plain uint64 gets that
// field only if its value is that large.
type WideID uint64

// AddJSONField adds a field to the last row that appears only in the JSON output. It has no effect on a table without
// rows.
func (t *Table) AddJSONField(name string, value any) {
	if t.extras == nil {
		t.extras = map[int][]field{}
	}
	last := len(t.Rows) - 1
	t.extras[last] = append(t.extras[last], field{name, value})
}

// NewTable returns an empty table with the given column headers, which are written in upper case.
func NewTable(columns ...string) *Table { return &Table{Columns: columns} }

// AddRow appends a row with one value for each column.
func (t *Table) AddRow(values ...any) { t.Rows = append(t.Rows, values) }

// Print writes the table to stdout: as a JSON array with --json, and otherwise as aligned text.
func (a *App) Print(t *Table) error {
	if a.JSON {
		return t.WriteJSON(a.Out)
	}
	return a.forTerminal(t).WriteText(a.Out)
}

// PrintOne writes a table with a single row to stdout. With --json it writes one object instead of an array.
func (a *App) PrintOne(t *Table) error {
	if a.JSON {
		b, err := t.JSONObject(0)
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(a.Out, "%s\n", b)
		return err
	}
	return a.forTerminal(t).WriteText(a.Out)
}

// PrintVertical is like PrintOne, for a row that is too wide for a terminal. On a terminal it prints each column as its
// own line of name and value.
func (a *App) PrintVertical(t *Table) error {
	if a.JSON || !a.OutIsTerminal {
		return a.PrintOne(t)
	}
	turned := NewTable(t.Columns[0], Cell(t.Rows[0][0]))
	for i := 1; i < len(t.Columns); i++ {
		turned.AddRow(t.Columns[i], readable(t.Columns[i], t.Rows[0][i]))
	}
	return turned.WriteText(a.Out)
}

// readable formats a cell for PrintVertical. For a large value in a column of milliseconds or bytes, it appends the
// form that a flag accepts, as in "60000 (1m)".
func readable(column string, v any) string {
	text := Cell(v)
	n, err := strconv.ParseUint(text, 10, 64)
	switch {
	case err != nil || n < 1000:
	case strings.HasSuffix(column, "_MS"):
		return text + " (" + FormatMillis(n) + ")"
	case strings.HasSuffix(column, "_BYTES") && notation.FormatSize(n) != text:
		return text + " (" + notation.FormatSize(n) + ")"
	}
	return text
}

// WriteText writes the table to w as aligned text. It ignores t.Terminal.
func (t *Table) WriteText(w io.Writer) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	shown := t.shownColumns()
	fmt.Fprintln(tw, strings.Join(t.Columns[:shown], "\t"))
	for _, row := range t.Rows {
		for i, v := range row[:min(len(row), shown)] {
			if i > 0 {
				fmt.Fprint(tw, "\t")
			}
			fmt.Fprint(tw, Cell(v))
		}
		fmt.Fprintln(tw)
	}
	return tw.Flush()
}

// shownColumns returns how many columns the text output has. It leaves out a last column TENANT if that is empty in
// every row, which happens with data from an older host or backup.
func (t *Table) shownColumns() int {
	last := len(t.Columns) - 1
	if t.Columns[last] == "TENANT" && !slices.ContainsFunc(t.Rows, func(row []any) bool { return row[last] != "" }) {
		return last
	}
	return len(t.Columns)
}

// Cell formats a value for a text table, on one line and without control characters. An empty value becomes "-", so
// that a script can split a row at spaces and still count the columns.
func Cell(v any) string {
	s := ""
	switch v := v.(type) {
	case nil:
	case float64:
		s = trimFloat(v)
	case bool:
		s = "no"
		if v {
			s = "yes"
		}
	case time.Time:
		if !v.IsZero() {
			s = v.UTC().Format(time.RFC3339)
		}
	default:
		s = fmt.Sprint(v)
	}
	if s = strings.Map(Printable, s); s == "" {
		return "-"
	}
	return s
}

func trimFloat(v float64) string {
	if v >= 100 {
		return fmt.Sprintf("%.0f", v)
	}
	return fmt.Sprintf("%.2f", v)
}

// WriteJSON writes the table to w as a JSON array on one line.
func (t *Table) WriteJSON(w io.Writer) error {
	b, err := t.JSONArray()
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(w, "%s\n", b)
	return err
}

// JSONArray returns the rows as a JSON array of objects.
func (t *Table) JSONArray() (json.RawMessage, error) {
	var b strings.Builder
	b.WriteByte('[')
	for i := range t.Rows {
		o, err := t.JSONObject(i)
		if err != nil {
			return nil, err
		}
		if i > 0 {
			b.WriteByte(',')
		}
		b.Write(o)
	}
	b.WriteByte(']')
	return json.RawMessage(b.String()), nil
}

// JSONObject returns row i as a JSON object whose keys are in the order of the columns.
func (t *Table) JSONObject(i int) (json.RawMessage, error) {
	var b strings.Builder
	b.WriteByte('{')
	for k, f := range t.fields(i) {
		v, err := json.Marshal(f.value)
		if err != nil {
			return nil, err
		}
		if k > 0 {
			b.WriteByte(',')
		}
		fmt.Fprintf(&b, "%q:%s", f.name, escape.JSON(v))
	}
	b.WriteByte('}')
	return json.RawMessage(b.String()), nil
}

// fields returns the JSON fields of row i: first the columns, and then the fields that appear only in JSON.
func (t *Table) fields(i int) []field {
	var fields, wide []field
	for k, c := range t.Columns {
		name, v := strings.ToLower(c), t.Rows[i][k]
		if k == len(t.Columns)-1 && c == "TENANT" && v == "" {
			break // A row without a tenant gets no field "tenant".
		}
		fields = append(fields, field{name, v})
		_, isWide := v.(WideID)
		if n, _ := v.(uint64); isWide || n >= 1<<53 {
			wide = append(wide, field{name + "_string", fmt.Sprint(v)})
		}
	}
	return slices.Concat(fields, wide, t.extras[i])
}

// AddColumnIfUsed appends a column to t, which must have one row for each item. The function cell returns an item's
// value. The column is left out if every value is zero.
func AddColumnIfUsed[Item any, Cell comparable](t *Table, column string, items []Item, cell func(Item) Cell) {
	var zero Cell
	if !slices.ContainsFunc(items, func(item Item) bool { return cell(item) != zero }) {
		return
	}
	t.Columns = append(t.Columns, column)
	for i, item := range items {
		t.Rows[i] = append(t.Rows[i], cell(item))
	}
}

// Timestamp converts Unix milliseconds from the API to a time in UTC. The value 0 means "not set", and gives the zero
// time, which a text table shows as "-".
func Timestamp(ms uint64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(int64(ms)).UTC()
}

// FormatMillis formats milliseconds in the notation that duration flags accept, such as 30s.
func FormatMillis(ms uint64) string {
	if ms > math.MaxInt64/uint64(time.Millisecond) {
		return strconv.FormatUint(ms, 10) + "ms"
	}
	return notation.FormatDuration(time.Duration(ms) * time.Millisecond)
}

// TwoDecimals truncates v to two decimal places, for a rate or a ratio in a table.
func TwoDecimals(v float64) float64 { return float64(int64(v*100)) / 100 }
