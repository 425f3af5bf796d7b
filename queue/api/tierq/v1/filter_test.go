package tierqv1

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
)

func TestParseFilter(t *testing.T) {
	for text, want := range map[string][]*FilterTerm{
		"type=order.*,region=eu|us": {
			{Header: "type", Prefixes: []string{"order."}}, {Header: "region", Values: []string{"eu", "us"}},
		},
		" $key != a b | c * , x=*": {
			{Key: true, Not: true, Values: []string{"a b"}, Prefixes: []string{"c "}},
			{Header: "x", Prefixes: []string{""}},
		},
		`\$key=\*\,\=\ |""|\"é"`: {{Header: "$key", Values: []string{"*,= ", "", `"é"`}}},
	} {
		got, err := ParseFilter(text)
		require.NoError(t, err)
		require.True(t, proto.Equal(&Filter{Clauses: []*FilterClause{{Terms: want}}}, got), "%s gives %v", text, got)
	}
	none, err := ParseFilter("none")
	require.NoError(t, err)
	require.True(t, none.IsEmpty())
}

func TestParseFilterRefuses(t *testing.T) {
	for text, want := range map[string]string{
		"":                                "character 1: a header's name",
		"type":                            "character 5: = or !=",
		"type=":                           "character 6: a value must come",
		"type=a|":                         "character 8: a value must come",
		"type=a,":                         "character 8: a header's name",
		"type==a":                         "character 6: write one =",
		"type=~a":                         "character 6: write one =",
		`type="a"`:                        "character 6: write one = and no quotes",
		"type=a region=b":                 "character 14: a comma joins",
		"type=*.paid":                     "character 7: a * can only end",
		"size>=5":                         "character 5: = or !=",
		"$body=a":                         "character 1: a header's name or $key",
		`é=a\`:                            "character 4: nothing follows",
		strings.Repeat("a=b,", 8) + "a=b": "character 33: a clause has at most 8",
	} {
		_, err := ParseFilter(text)
		require.ErrorContains(t, err, want, text)
		require.ErrorContains(t, err, "type=order.*,region=eu|us")
	}
	_, err := ParseFilter(slices.Repeat([]string{"a=b"}, 17)...)
	require.ErrorContains(t, err, "17 clauses, at most 16")
	_, err = ParseFilter("a=" + strings.Repeat("b", MaxFilterBytes-2))
	require.ErrorContains(t, err, "4097 bytes, at most 4096")
}

func TestValidateFilter(t *testing.T) {
	for want, term := range map[string]*FilterTerm{
		"set either header or key": {Header: "a", Key: true, Values: []string{"b"}},
		"give a value or a prefix": {Header: "a"},
		"not UTF-8":                {Header: "a", Values: []string{"\xff"}},
	} {
		f := &Filter{Clauses: []*FilterClause{{Terms: []*FilterTerm{{Key: true, Values: []string{""}}, term}}}}
		require.ErrorContains(t, f.Validate(), "filter.clauses[0].terms[1]: "+want)
	}
	require.ErrorContains(t, (&Filter{Clauses: []*FilterClause{{}}}).Validate(), "0 terms")
}

func TestFilterAsText(t *testing.T) {
	f := &Filter{Text: []string{"type=order.*,$key!=x", "type=refund"}}
	require.NoError(t, f.Validate())
	order := []*Header{{Name: "type", Value: []byte("order.paid")}}
	require.True(t, f.Matches([]byte("y"), order))
	require.False(t, f.Matches([]byte("x"), order))
	require.Equal(t, f.Text, f.Lines())
	require.True(t, (&Filter{Text: []string{"none"}}).IsEmpty())

	require.Error(t, (&Filter{Text: []string{"type"}}).Validate())
	f.Clauses = f.Parsed()
	require.ErrorContains(t, f.Validate(), "set either clauses or text")
}

// FuzzFilterText: any text is refused or read, and any term comes back from its text.
func FuzzFilterText(f *testing.F) {
	f.Add("type=a*|b", "name", `""`, " * ")
	f.Add("$key!=\\", " $key\t", "~\\", "'")
	f.Fuzz(func(t *testing.T, text, name, value, prefix string) {
		made := &Filter{Clauses: []*FilterClause{{Terms: []*FilterTerm{
			{Header: name, Values: []string{value}, Prefixes: []string{prefix}},
		}}}}
		parsed, _ := ParseFilter(text)
		for _, filter := range []*Filter{made, parsed} {
			if !filter.IsEmpty() && filter.Validate() == nil {
				again, err := ParseFilter(filter.Lines()...)
				require.NoError(t, err)
				require.True(t, proto.Equal(filter, again), "%v became %v", filter, again)
			}
		}
	})
}
