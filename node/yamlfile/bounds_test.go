package yamlfile

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"gopkg.in/yaml.v3"

	"github.com/tierq/tierq/node/notation"
)

func TestEachBoundNamesItsFix(t *testing.T) {
	const values = "more than 1000000 keys and values, with all that its aliases and variables stand for: split"
	long := strings.Repeat("a", 1<<16)
	for name, c := range map[string]struct{ text, want string }{
		"a flat list": {"tags: [" + strings.Repeat("a,", maxValues/2) + "a]", values},
		"a long text": {"x-a: &a " + long + "\ntags: [" + strings.Repeat("*a,", 1000) + "a]", values},
		"a long key":  {"x-a: &a x-" + long + "\nparts: [" + strings.Repeat("{*a : 1},", 1000) + "{}]", values},
		"a variable":  {"tags:\n" + strings.Repeat("- ${BIG}\n", 1000), values},
		"entries":     {"parts: [" + strings.Repeat("{},", maxItems) + "{}]", "more than 210000 entries: split"},
		"a prefix":    {"#\r%TAG ! " + long + "\n---\nname: !a b", "%TAG directive: remove it"},
	} {
		found := format.Decode([]byte(c.text), new(sample)).Findings
		require.Len(t, found, 1, name)
		require.Contains(t, found[0].Text, c.want, name)
	}
}

// The walk frees a list's items, but not those that an alias can reach later.
func TestAnchorsOutliveTheirFirstUse(t *testing.T) {
	var got sample
	f := format.Decode([]byte(`tags: &list [a, b]
parts:
  - &whole {id: 1, notes: [c]}
  - {<<: &inline {notes: [d]}}
  - {<<: &sources [{notes: [e]}]}
  - *whole
  - {<<: *inline}
  - {<<: *sources}
  - {notes: *list}
`), &got)
	require.Empty(t, f.Findings)
	c, d, e := part{1, []string{"c"}}, part{0, []string{"d"}}, part{0, []string{"e"}}
	require.Equal(t, []part{c, d, e, c, d, e, {0, []string{"a", "b"}}}, got.Parts)
	f.KeepOnlyLines()
	require.Equal(t, 4, f.Line("parts[1].absent"))
}

func nodesOf(n *yaml.Node) int {
	count := 1
	for _, child := range n.Content {
		count += nodesOf(child)
	}
	return count
}

func FuzzCountValues(f *testing.F) {
	for _, text := range []string{
		"a", "[a, b: c, ? d, {e, f: g}]", "- a: b\n  c:\n  - - d\n-\n", "? a\n? b\n: c", `{"a":1,"b":[[]]}`,
		"-\u2028-\u0085-\r-", "# {\n[a: b, c: d, e: f]", "[a: [b: [c: d]]]",
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, raw string) {
		text, err := notation.Text([]byte(raw))
		if err != nil {
			return
		}
		if root, _, err := firstDocument(text); err == nil {
			require.LessOrEqual(t, nodesOf(root), 1+countValues(text))
		}
	})
}
