package docs

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// captures returns the first group of each match.
func captures(pattern, text string) (out []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		out = append(out, m[1])
	}
	return out
}

// TestNamesExist checks the tests and source files that pages name.
func TestNamesExist(t *testing.T) {
	tr := readTree(t, repository)
	tests := map[string]bool{}
	for name, text := range tr.texts {
		if strings.HasSuffix(name, "_test.go") {
			for _, test := range captures(`\nfunc (Test\w+)\(`, text) {
				tests[test] = true
			}
		}
	}
	named := 0
	for name, p := range tr.pages {
		code := strings.Join(p.code, "\n")
		for _, test := range captures(`\b(Test[A-Z]\w*)`, code) {
			named++
			assert.True(t, tests[test], "%s names %s, which does not exist", name, test)
		}
		for _, file := range captures(`(?m)^([\w/]+\.(?:go|proto))$`, code) {
			assert.True(t, tr.has(file) || tr.leads(name, file), "%s names %s, which does not exist", name, file)
		}
	}
	require.Greater(t, named, 50)
}

// TestStops checks that each stop of a publish or a delivery is a method in the file that ARCHITECTURE names.
func TestStops(t *testing.T) {
	tr := readTree(t, repository)
	stops := captures(`(?m)^\| \d+ \| (.*)`, tr.texts["ARCHITECTURE.md"])
	require.NotEmpty(t, stops)
	cells := regexp.MustCompile("^`(\\S+)` \\| `(\\w+)\\.(\\w+)`")
	for _, stop := range stops {
		m := cells.FindStringSubmatch(stop)
		require.NotNil(t, m, "a stop begins with a file and Type.method: %s", stop)
		file, receiver, method := m[1], m[2], m[3]
		assert.Contains(t, captures(`\nfunc \(\w+ \*?`+receiver+`\) (\w+)\(`, tr.texts[file]), method, stop)
	}
}

// TestVerdicts checks that the manual lists exactly the verdicts of `tierq group explain`.
func TestVerdicts(t *testing.T) {
	tr := readTree(t, repository)
	given := captures(`x\.(?:say|idle)\("([a-z-]+)"`,
		tr.texts["node/internal/partition/explain.go"]+tr.texts["node/internal/partition/explainlimits.go"]+
			tr.texts["node/internal/partition/filters.go"])
	require.NotEmpty(t, given)
	_, table, _ := strings.Cut(tr.texts["docs/use/consume.md"], "| verdict |")
	listed := captures("`([a-z-]+)`", strings.Join(captures(`(?m)^\|([^|]+)`, table), " "))
	assert.Subset(t, listed, given)
	assert.Subset(t, given, listed)
}
