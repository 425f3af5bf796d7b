package filters

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/test/testseed"
)

func parse(t *testing.T, clauses ...string) *tierqv1.Filter {
	f, err := tierqv1.ParseFilter(clauses...)
	require.NoError(t, err)
	return f
}

func TestAUnionMatchesExactlyWhatEitherMatches(t *testing.T) {
	r := rand.New(rand.NewPCG(testseed.Or(t, 1), 0))
	pick := func(of ...string) string { return of[r.IntN(len(of))] }
	filter := func() *tierqv1.Filter {
		clauses := make([]string, r.IntN(4))
		for i := range clauses {
			terms := make([]string, 1+r.IntN(2))
			for j := range terms {
				terms[j] = pick("t", "t", "$key") + pick("=", "=", "!=") + pick("a", "b", "ab", "a*", "*", "a|b")
			}
			clauses[i] = strings.Join(terms, ",")
		}
		return parse(t, clauses...)
	}
	for range 3000 {
		a, b := filter(), filter()
		before, u := fmt.Sprint(a.Lines(), b.Lines()), Union(a, b)
		require.Equal(t, before, fmt.Sprint(a.Lines(), b.Lines()))
		require.True(t, Covers(u, a) && Covers(u, b), before)
		for range 20 {
			key, headers := []byte(pick("", "a", "b", "ab", "c")), make([]*tierqv1.Header, r.IntN(3))
			for i := range headers {
				headers[i] = &tierqv1.Header{Name: "t", Value: []byte(pick("a", "b", "ab", "c"))}
			}
			require.Equal(t, a.Matches(key, headers) || b.Matches(key, headers), u.Matches(key, headers), before)
		}
	}
	require.Equal(t, []string{"t=a|b|c,r=eu"}, Union(parse(t, "r=eu,t=a|b"), parse(t, "t=b|c,r=eu")).Lines())
}

func TestWarningsGiveOurSpelling(t *testing.T) {
	raw, err := os.ReadFile("testdata/spellings.json") // The console's tests read it too.
	require.NoError(t, err)
	var spellings map[string]string
	require.NoError(t, json.Unmarshal(raw, &spellings))
	for theirs, ours := range spellings {
		if got := Warnings(parse(t, "x=1,"+theirs)); assert.Len(t, got, 1, theirs) {
			assert.Contains(t, got[0], fmt.Sprintf("filter %q is", theirs))
			assert.Contains(t, got[0], fmt.Sprintf("did you mean %q?", ours))
		}
		assert.Empty(t, Warnings(parse(t, ours)))
	}
	assert.Empty(t, Warnings(parse(t, "lang=C#|C++", "off=50%", "room=#general", "tel=+49*", "monkey=a", "n=Jo (HR)")))
	assert.Empty(t, Warnings(parse(t, "n=O’Brien", "t=the “best”", "t=a – b", "city=Zürich|東京")))
}
