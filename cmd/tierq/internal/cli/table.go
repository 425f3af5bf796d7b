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

// Table is an answer in rows: columns in capitals for people, a JSON array of objects with the columns in lower case for
// scripts. Names and order of the columns are frozen: new ones come at the end.
type Table struct {
	Columns []string
	Rows    [][]any
	// extras are the fields that only JSON has, by the number of their row.
	extras map[int][]field
	// Terminal is nil if a person gets the same columns as a script.
	Terminal *TerminalView
}

type field struct {
	name  string
	value any
}

// WideID is a number that its owner may choose from all 64 bits. JavaScript and jq round numbers above 2^53, so its
// JSON has a second field, NAME_string. Any other number gets that field once it is so large.
type WideID uint64

// AddJSONField adds a field to the JSON of the last row, if there is one.
func (t *Table) AddJSONField(name string, value any) {
	if t.extras == nil {
		t.extras = map[int][]field{}
	}
	last := len(t.Rows) - 1
	t.extras[last] = append(t.extras[last], field{name, value})
}

func NewTable(columns ...string) *Table { return &Table{Columns: columns} }

func (t *Table) AddRow(values ...any) { t.Rows = append(t.Rows, values) }

// Print writes the table as --json asks.
func (a *App) Print(t *Table) error {
	if a.JSON {
		return t.WriteJSON(a.Out)
	}
	return a.forTerminal(t).WriteText(a.Out)
}

// PrintOne writes a table of one row; its JSON is one object.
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

// PrintVertical is printOne for a row that is too wide for a terminal: a person gets one column a line.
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

// readable adds the spelling of a flag to milliseconds and bytes.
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

// shownColumns leaves out a last column TENANT that no row fills, as with an older host or backup.
func (t *Table) shownColumns() int {
	last := len(t.Columns) - 1
	if t.Columns[last] == "TENANT" && !slices.ContainsFunc(t.Rows, func(row []any) bool { return row[last] != "" }) {
		return last
	}
	return len(t.Columns)
}

// Cell prints a value in a line; nothing shows as a dash, so that columns can be counted.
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

func (t *Table) WriteJSON(w io.Writer) error {
	b, err := t.JSONArray()
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(w, "%s\n", b)
	return err
}

// JSONArray is the rows as JSON.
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

// JSONObject is one row as JSON, its keys in the columns' order.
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

// fields are the columns of one row, and behind them what only JSON has.
func (t *Table) fields(i int) []field {
	var fields, wide []field
	for k, c := range t.Columns {
		name, v := strings.ToLower(c), t.Rows[i][k]
		if k == len(t.Columns)-1 && c == "TENANT" && v == "" {
			break // the row is of no tenant
		}
		fields = append(fields, field{name, v})
		_, isWide := v.(WideID)
		if n, _ := v.(uint64); isWide || n >= 1<<53 {
			wide = append(wide, field{name + "_string", fmt.Sprint(v)})
		}
	}
	return slices.Concat(fields, wide, t.extras[i])
}

// AddColumnIfUsed adds a column to a table with a row for each item, unless all its cells would be zero.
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

// Timestamp is a time of the fleet's; none is the zero time.
func Timestamp(ms uint64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(int64(ms)).UTC()
}

func FormatMillis(ms uint64) string {
	if ms > math.MaxInt64/uint64(time.Millisecond) {
		return strconv.FormatUint(ms, 10) + "ms"
	}
	return notation.FormatDuration(time.Duration(ms) * time.Millisecond)
}

func TwoDecimals(v float64) float64 { return float64(int64(v*100)) / 100 }
