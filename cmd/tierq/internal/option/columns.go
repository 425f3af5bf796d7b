package option

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/view"
	"github.com/tierq/tierq/internal/definitions"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// InColumnOrder returns the definitions of the options in m, sorted by their position in a table. m is a *QueueOptions
// or a *GroupConfig.
func InColumnOrder(m proto.Message) []*definitions.Option {
	return slices.SortedFunc(slices.Values(definitions.OptionsOf(m)),
		func(a, b *definitions.Option) int { return a.Place - b.Place })
}

// AddColumns appends a column for each option in m to t, which must have exactly one row. It returns t.
func AddColumns(t *cli.Table, m proto.Message) *cli.Table {
	for _, o := range InColumnOrder(m) {
		t.Columns, t.Rows[0] = append(t.Columns, o.Column), append(t.Rows[0], optionCell(o, m))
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
		return view.FilterCell(v.Message().Interface().(*tierqv1.Filter))
	case o.Words() != nil || o.Unit == definitions.Rate:
		return o.Text(m)
	case o.Unit == definitions.Factor:
		return float64(v.Uint()) / 1000
	default:
		return v.Interface()
	}
}
