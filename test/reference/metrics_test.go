package reference

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"text/template"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

type metric struct {
	kind, help string
	labels     []string
}

// TestMetricsPage reads the source, because no single scrape has every metric. TestMetricsAreDocumented in package node
// compares the page with real scrapes.
func TestMetricsPage(t *testing.T) {
	left := sourceMetrics(t)
	// table takes the metrics that have one of the prefixes and are in no earlier table.
	table := func(prefixes ...string) string {
		rows := []string{"| metric | type | labels | meaning |", "|---|---|---|---|"}
		for _, prefix := range prefixes {
			for _, name := range slices.Sorted(maps.Keys(left)) {
				if m := left[name]; strings.HasPrefix(name, "tierq_"+prefix) {
					row := fmt.Sprintf("| `%s` | %s | %s | %s |", name, m.kind, codeList(m.labels), cell(m.help))
					rows = append(rows, row)
					delete(left, name)
				}
			}
		}
		return strings.Join(rows, "\n")
	}
	checkPage(t, "metrics", template.FuncMap{"table": table}, nil)
	assert.Empty(t, left, "give these metrics a section in testdata/metrics.tmpl")
}

// TestNamedMetricsExist checks each metric, or pattern with a star, that any page names.
func TestNamedMetricsExist(t *testing.T) {
	var series []string
	for name, m := range sourceMetrics(t) {
		series = append(series, name)
		if m.kind == "histogram" {
			series = append(series, name+"_bucket", name+"_sum", name+"_count")
		}
	}
	for _, dir := range sourceDirs(t) {
		pages, err := filepath.Glob(filepath.Join(dir, "*.md"))
		require.NoError(t, err)
		for _, page := range pages {
			for _, named := range regexp.MustCompile(`\btierq_[\w*]+`).FindAllString(readFile(t, page), -1) {
				// These are a module that is generated from tierq.proto, and the command for Django.
				if strings.HasPrefix(named, "tierq_pb") || named == "tierq_worker" {
					continue
				}
				exists := slices.ContainsFunc(series, func(s string) bool { ok, _ := path.Match(named, s); return ok })
				assert.True(t, exists, "%s names %s, which does not exist", page, named)
			}
		}
	}
}

// sourceDirs lists the directories that may hold code or pages.
func sourceDirs(t *testing.T) (dirs []string) {
	require.NoError(t, filepath.WalkDir(root, func(dir string, d fs.DirEntry, err error) error {
		if err != nil || !d.IsDir() {
			return err
		}
		if dir != root && (d.Name()[0] == '.' || d.Name() == "testdata" || d.Name() == "tierq-data") {
			return fs.SkipDir
		}
		dirs = append(dirs, dir)
		return nil
	}))
	return dirs
}

// sourceMetrics takes every one-word string in the code that begins with "tierq_" for the name of a metric.
func sourceMetrics(t *testing.T) map[string]metric {
	metrics := map[string]metric{}
	for _, dir := range sourceDirs(t) {
		if strings.HasPrefix(dir, filepath.Join(root, "test")) { // The helpers and benchmarks there define none.
			continue
		}
		for _, file := range parseDir(t, token.NewFileSet(), dir) {
			ast.PreorderStack(file, nil, func(n ast.Node, parents []ast.Node) bool {
				if strings.HasPrefix(literalStart(n, len("tierq_")), "tierq_") && !strings.Contains(literal(n), " ") {
					name := literal(n)
					require.NotContains(t, metrics, name, "the name stands twice in the code")
					metrics[name] = definition(t, name, parents)
				}
				return true
			})
		}
	}
	return metrics
}

// definition reads the innermost call around a metric's name. The call's strings are the name, the help and the labels.
func definition(t *testing.T, name string, parents []ast.Node) metric {
	var call *ast.CallExpr
	for _, n := range parents {
		if c, ok := n.(*ast.CallExpr); ok {
			call = c
		}
	}
	require.NotNil(t, call, "write %s in the call that defines the metric", name)
	var texts []string
	ast.Inspect(call, func(n ast.Node) bool {
		text := literal(n)
		if text != "" {
			texts = append(texts, text)
		}
		return text == ""
	})
	require.True(t, len(texts) > 1 && strings.HasSuffix(texts[1], "."), "a sentence of help must follow %s", name)
	m := metric{kind: "gauge", help: texts[1], labels: slices.Sorted(slices.Values(texts[2:]))}
	if strings.Contains(strings.ToLower(types.ExprString(call.Fun)), "histogram") {
		m.kind = "histogram"
	} else if strings.HasSuffix(name, "_total") {
		m.kind = "counter"
	}
	return m
}

// literal returns the value of a string literal or of a sum of string literals, and otherwise "".
func literal(n ast.Node) (text string) {
	if sum, ok := n.(*ast.BinaryExpr); ok && sum.Op == token.ADD {
		return literal(sum.X) + literal(sum.Y)
	}
	if l, ok := n.(*ast.BasicLit); ok && l.Kind == token.STRING {
		text, _ = strconv.Unquote(l.Value) // The parser has checked the quotes.
	}
	return text
}

// literalStart is literal, but may stop after so many bytes. A generated descriptor is a sum of thousands of strings,
// and each part of that sum is a node too.
func literalStart(n ast.Node, bytes int) string {
	sum, ok := n.(*ast.BinaryExpr)
	if !ok || sum.Op != token.ADD {
		return literal(n)
	}
	start := literalStart(sum.X, bytes)
	if len(start) >= bytes {
		return start
	}
	return start + literalStart(sum.Y, bytes)
}
