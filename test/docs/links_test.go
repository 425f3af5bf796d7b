package docs

import (
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var (
	webAddress = regexp.MustCompile(`https?://\S+`)
	linkSyntax = regexp.MustCompile(`\[[^\]]*\]\([^)]*\)`)
	// mention is a page, or any path below docs, in plain text.
	mention     = regexp.MustCompile(`(?:[\w./-]*\w\.md\b|(?:\.\./)*\bdocs/[\w./-]*\w)(?:#[\w-]+)?`)
	runbookName = regexp.MustCompile(`\bRB-\d+`)
	// unlinked is a reference that names no file.
	unlinked = regexp.MustCompile(`\bADR \d+|\bDESIGN(?::| §)|\bsee the [a-z]+ page`)
)

// resolve returns the file and the anchor that a link in a file leads to.
func resolve(from, link string) (file, anchor string) {
	file, anchor, _ = strings.Cut(link, "#")
	if file == "" {
		return from, anchor
	}
	return path.Join(path.Dir(from), file), anchor
}

func (tr *tree) leads(from, link string) bool {
	file, anchor := resolve(from, link)
	if anchor == "" {
		return tr.has(file)
	}
	p := tr.pages[file]
	return p != nil && slices.Contains(p.anchors, anchor)
}

// deadLinks lists the references that lead nowhere, as "file: reference". A link is relative to its page. A mention may
// also be relative to the root.
func (tr *tree) deadLinks() (dead []string) {
	anchors := map[string]bool{}
	for _, p := range tr.pages {
		for _, a := range p.anchors {
			anchors[a] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(tr.texts)) {
		check := func(references []string, alive func(string) bool) {
			for _, r := range references {
				if !alive(r) {
					dead = append(dead, name+": "+r)
				}
			}
		}
		text := tr.texts[name]
		check(findInLines(runbookName, text, "RB-"), func(r string) bool { return anchors[strings.ToLower(r)] })
		check(findInLines(unlinked, text, "ADR ", "DESIGN", "see the "), func(string) bool { return false })
		if p := tr.pages[name]; p != nil {
			check(p.links, func(r string) bool { return webAddress.MatchString(r) || tr.leads(name, r) })
		}
		// A link in a generator's source is checked in the page that the generator writes.
		text = webAddress.ReplaceAllString(linkSyntax.ReplaceAllString(text, " "), " ")
		mentions := findInLines(mention, text, ".md", "docs/")
		check(mentions, func(r string) bool { return tr.leads(name, r) || tr.leads(".", r) })
	}
	return dead
}

// findInLines returns the matches of a pattern that spans no line. Each match must contain one of the words: the search
// skips all other lines, because a pattern without a fixed start is slow.
func findInLines(pattern *regexp.Regexp, text string, words ...string) (matches []string) {
	for line := range strings.Lines(text) {
		if slices.ContainsFunc(words, func(word string) bool { return strings.Contains(line, word) }) {
			matches = append(matches, pattern.FindAllString(line, -1)...)
		}
	}
	return matches
}

// TestLinks checks links and anchors in pages, comments, alerts, help and error texts. It fetches no web address.
func TestLinks(t *testing.T) {
	tr := readTree(t, repository)
	require.Contains(t, tr.texts, "docs/operate/alerts.yaml")
	for _, dead := range tr.deadLinks() {
		t.Error(dead, "leads nowhere")
	}
}

func TestDeadLinksAreFound(t *testing.T) {
	const target = "# A `b_c`: d\n\n## Twice\n\n## Twice\n\n<a id=\"rb-1\"></a>\n\n```\n# comment\n```\n"
	for _, c := range []struct{ file, text, dead string }{
		{"README.md", "[a](docs/a.md#a-b_c-d) [b](docs/a.md#twice-1) [c](docs) [d](https://example.org/x.md)", ""},
		{"README.md", "[a](docs/b.md)", "docs/b.md"},
		{"README.md", "[two\nlines](docs/a.md#twice-2)", "docs/a.md#twice-2"},
		{"README.md", "[a](docs/a.md#comment)", "docs/a.md#comment"},
		{"README.md", "| a |\n|---|\n| [b](#c) |", "#c"},
		{"README.md", "![a][b]\n\n[b]: c.png", "c.png"},
		{"README.md", "See `docs/gone`.", "docs/gone"},
		{"docs/b.md", "[a](docs/a.md)", "docs/a.md"},
		{"node/a.go", `// See docs/a.md#twice, "../docs/a.md" and RB-1.`, ""},
		{"node/a.go", "// See wal/FORMAT.md.", "wal/FORMAT.md"},
		{"node/a.go", "// See RB-2.", "RB-2"},
		{"node/a.go", "// See ADR 43.", "ADR 43"},
		{"node/a.go", `errors.New("bad key (docs/a.md#keys)")`, "docs/a.md#keys"},
		{"node/a.go", `errors.New("see the quarantine page")`, "see the quarantine page"},
		{"docs/alerts.yaml", "runbook_url: docs/a.md#rb-2", "docs/a.md#rb-2"},
	} {
		var want []string
		if c.dead != "" {
			want = []string{c.file + ": " + c.dead}
		}
		tr := readTree(t, fstest.MapFS{"docs/a.md": {Data: []byte(target)}, c.file: {Data: []byte(c.text)}})
		assert.Equal(t, want, tr.deadLinks(), c.text)
	}
}

// TestEveryPageIsListed checks that the manual's index links each of its pages, and ARCHITECTURE each page beside code.
func TestEveryPageIsListed(t *testing.T) {
	tr := readTree(t, repository)
	for name := range tr.pages {
		if path.Dir(name) == "." || name == "docs/README.md" {
			continue
		}
		index := "ARCHITECTURE.md"
		if strings.HasPrefix(name, "docs/") {
			index = "docs/README.md"
		}
		listed := slices.ContainsFunc(tr.pages[index].links, func(link string) bool {
			file, _ := resolve(index, link)
			return file == name
		})
		assert.True(t, listed, "%s has no link to %s", index, name)
	}
}
