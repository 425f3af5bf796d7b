package main

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/tierq/tierq/internal/escape"
	"github.com/tierq/tierq/node/notation"
)

// table is an answer in rows: columns in capitals for people, a JSON array of objects with the columns in lower case for
// scripts. Names and order of the columns are frozen: new ones come at the end.
type table struct {
	columns []string
	rows    [][]any
	// extras are the fields that only JSON has, by the number of their row.
	extras map[int][]field
	// terminal is nil if a person gets the same columns as a script.
	terminal *terminalView
}

type field struct {
	name  string
	value any
}

// wideID is a number that its owner may choose from all 64 bits. JavaScript and jq round numbers above 2^53, so its
// JSON has a second field, NAME_string. Any other number gets that field once it is so large.
type wideID uint64

// also adds a field to the JSON of the last row, if there is one.
func (t *table) also(name string, value any) {
	if t.extras == nil {
		t.extras = map[int][]field{}
	}
	last := len(t.rows) - 1
	t.extras[last] = append(t.extras[last], field{name, value})
}

func newTable(columns ...string) *table { return &table{columns: columns} }

func (t *table) add(values ...any) { t.rows = append(t.rows, values) }

// print writes the table as --json asks.
func (a *app) print(t *table) error {
	if a.json {
		return t.writeJSON(a.out)
	}
	return a.forPerson(t).writeText(a.out)
}

// printOne writes a table of one row; its JSON is one object.
func (a *app) printOne(t *table) error {
	if a.json {
		b, err := t.object(0)
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(a.out, "%s\n", b)
		return err
	}
	return a.forPerson(t).writeText(a.out)
}

// printOptions is printOne for a row that is too wide for a terminal: a person gets one column a line.
func (a *app) printOptions(t *table) error {
	if a.json || !a.outIsTerminal {
		return a.printOne(t)
	}
	turned := newTable(t.columns[0], cell(t.rows[0][0]))
	for i := 1; i < len(t.columns); i++ {
		turned.add(t.columns[i], readable(t.columns[i], t.rows[0][i]))
	}
	return turned.writeText(a.out)
}

// readable adds the spelling of a flag to milliseconds and bytes.
func readable(column string, v any) string {
	text := cell(v)
	n, err := strconv.ParseUint(text, 10, 64)
	switch {
	case err != nil || n < 1000:
	case strings.HasSuffix(column, "_MS"):
		return text + " (" + formatMillis(n) + ")"
	case strings.HasSuffix(column, "_BYTES") && notation.FormatSize(n) != text:
		return text + " (" + notation.FormatSize(n) + ")"
	}
	return text
}

func (t *table) writeText(w io.Writer) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	shown := t.shownColumns()
	fmt.Fprintln(tw, strings.Join(t.columns[:shown], "\t"))
	for _, row := range t.rows {
		for i, v := range row[:min(len(row), shown)] {
			if i > 0 {
				fmt.Fprint(tw, "\t")
			}
			fmt.Fprint(tw, cell(v))
		}
		fmt.Fprintln(tw)
	}
	return tw.Flush()
}

// shownColumns leaves out a last column TENANT that no row fills, as with an older host or backup.
func (t *table) shownColumns() int {
	last := len(t.columns) - 1
	if t.columns[last] == "TENANT" && !slices.ContainsFunc(t.rows, func(row []any) bool { return row[last] != "" }) {
		return last
	}
	return len(t.columns)
}

// cell prints a value in a line; nothing shows as a dash, so that columns can be counted.
func cell(v any) string {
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
	if s = strings.Map(printable, s); s == "" {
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

func (t *table) writeJSON(w io.Writer) error {
	b, err := t.array()
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(w, "%s\n", b)
	return err
}

// array is the rows as JSON.
func (t *table) array() (json.RawMessage, error) {
	var b strings.Builder
	b.WriteByte('[')
	for i := range t.rows {
		o, err := t.object(i)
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

// object is one row as JSON, its keys in the columns' order.
func (t *table) object(i int) (json.RawMessage, error) {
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
func (t *table) fields(i int) []field {
	var fields, wide []field
	for k, c := range t.columns {
		name, v := strings.ToLower(c), t.rows[i][k]
		if k == len(t.columns)-1 && c == "TENANT" && v == "" {
			break // the row is of no tenant
		}
		fields = append(fields, field{name, v})
		_, isWide := v.(wideID)
		if n, _ := v.(uint64); isWide || n >= 1<<53 {
			wide = append(wide, field{name + "_string", fmt.Sprint(v)})
		}
	}
	return slices.Concat(fields, wide, t.extras[i])
}
