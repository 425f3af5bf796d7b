package main

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/internal/definitions"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// byColumn returns the options of a queue or of a group in the order of their columns.
func byColumn(m proto.Message) []*definitions.Option {
	return slices.SortedFunc(slices.Values(definitions.OptionsOf(m)),
		func(a, b *definitions.Option) int { return a.Place - b.Place })
}

// withOptionColumns adds a column for each option of m to a table of one row.
func withOptionColumns(t *table, m proto.Message) *table {
	for _, o := range byColumn(m) {
		t.columns, t.rows[0] = append(t.columns, o.Column), append(t.rows[0], optionCell(o, m))
	}
	return t
}

func optionCell(o *definitions.Option, m proto.Message) any {
	switch v := o.Get(m); {
	case o.Descriptor().IsList():
		items := make([]string, v.List().Len())
		for i := range items {
			items[i] = v.List().Get(i).String()
		}
		return strings.Join(items, ",")
	case o.Unit == definitions.Filter:
		return filterCell(v.Message().Interface().(*tierqv1.Filter))
	case o.Words() != nil || o.Unit == definitions.Rate:
		return o.Text(m)
	case o.Unit == definitions.Factor:
		return float64(v.Uint()) / 1000
	default:
		return v.Interface()
	}
}
