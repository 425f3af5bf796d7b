package view

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

func TestBrowseShowsTraceIDs(t *testing.T) {
	id := strings.Repeat("1a", 16)
	shown := func(parents ...string) *cli.Table {
		out := cli.NewTable("ADDRESS")
		var messages []*tierqv1.BrowsedMessage
		for i, parent := range parents {
			out.AddRow(i)
			messages = append(messages, &tierqv1.BrowsedMessage{
				Headers: []*tierqv1.Header{{Name: "kind"}, {Name: "traceparent", Value: []byte(parent)}},
			})
		}
		addTraceIDs(out, messages)
		return out
	}
	traced := shown("nonsense", "00-"+id+"-2222222222222222-01")
	assert.Equal(t, []string{"ADDRESS", "TRACE_ID"}, traced.Columns)
	assert.Equal(t, [][]any{{0, ""}, {1, id}}, traced.Rows)
	assert.Equal(t, []string{"ADDRESS"}, shown("nonsense").Columns)
}
