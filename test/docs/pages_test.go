// Package docs checks the Markdown pages, and every reference to them, against the tree.
package docs

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/yuin/goldmark"
	"github.com/yuin/goldmark/ast"
	"github.com/yuin/goldmark/extension"
	"github.com/yuin/goldmark/text"
)

var repository = os.DirFS("../..")

// tree is the text of a repository.
type tree struct {
	files fs.FS
	texts map[string]string // by path
	pages map[string]*page  // by path
}

// page is a parsed Markdown file.
type page struct {
	anchors []string
	links   []string // as written
	code    []string // the text of code spans
}

var textExtensions = []string{".md", ".go", ".proto", ".yaml", ".yml", ".json", ".txt"}

// leftOut reports whether a directory holds no text of today's product.
func leftOut(dir string) bool {
	name := path.Base(dir)
	hidden := name[0] == '.' && dir != "." && dir != ".ci" && dir != ".github"
	return hidden || name == "tierq-data" || name == "node_modules" || dir == "dist" ||
		dir == "test/compat/testdata" || // records of the release
		dir == "test/docs" // dead links on purpose
}

func readTree(t *testing.T, files fs.FS) *tree {
	t.Helper()
	tr := &tree{files: files, texts: map[string]string{}, pages: map[string]*page{}}
	require.NoError(t, fs.WalkDir(files, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && leftOut(name) {
			return fs.SkipDir
		}
		isText := slices.Contains(textExtensions, path.Ext(name)) || name == "Makefile" || path.Dir(name) == ".ci"
		if d.IsDir() || !isText {
			return nil
		}
		raw, err := fs.ReadFile(files, name)
		tr.texts[name] = string(raw)
		if path.Ext(name) == ".md" {
			tr.pages[name] = parsePage(raw)
		}
		return err
	}))
	return tr
}

func (tr *tree) has(name string) bool {
	_, err := fs.Stat(tr.files, name)
	return err == nil
}

var (
	htmlAnchor  = regexp.MustCompile(`^<a id="([^"]+)">`)
	punctuation = regexp.MustCompile(`[^\pL\pN _-]`)
)

func parsePage(source []byte) *page {
	p := &page{}
	root := goldmark.New(goldmark.WithExtensions(extension.Table)).Parser().Parse(text.NewReader(source))
	walk(root, func(n ast.Node) {
		switch n := n.(type) {
		case *ast.Heading:
			p.addHeading(plainText(n, source))
		case *ast.RawHTML:
			if m := htmlAnchor.FindSubmatch(n.Segments.Value(source)); m != nil {
				p.anchors = append(p.anchors, string(m[1]))
			}
		case *ast.Link:
			p.links = append(p.links, string(n.Destination))
		case *ast.Image:
			p.links = append(p.links, string(n.Destination))
		case *ast.CodeSpan:
			p.code = append(p.code, plainText(n, source))
		}
	})
	return p
}

// addHeading adds the anchor that GitHub gives a heading. goldmark's own ids differ: they replace underscores.
func (p *page) addHeading(title string) {
	base := strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(title), ""), " ", "-")
	anchor := base
	for i := 1; slices.Contains(p.anchors, anchor); i++ {
		anchor = fmt.Sprintf("%s-%d", base, i)
	}
	p.anchors = append(p.anchors, anchor)
}

func walk(n ast.Node, visit func(ast.Node)) {
	visit(n)
	for child := n.FirstChild(); child != nil; child = child.NextSibling() {
		walk(child, visit)
	}
}

func plainText(n ast.Node, source []byte) string {
	var b strings.Builder
	walk(n, func(n ast.Node) {
		if t, ok := n.(*ast.Text); ok {
			b.Write(t.Segment.Value(source))
		}
	})
	return b.String()
}
