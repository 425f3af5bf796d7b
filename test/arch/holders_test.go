package arch

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A part of package host holds the parts that it uses, and never the whole host (host/DESIGN.md#parts).
func TestOnlyCallbacksHoldTheHost(t *testing.T) {
	paths, err := filepath.Glob("../../host/*.go")
	require.NoError(t, err)
	var found []string
	for _, path := range slices.DeleteFunc(paths, func(p string) bool { return strings.HasSuffix(p, "_test.go") }) {
		found = append(found, holdersOfHost(t, path, nil)...)
	}
	require.ElementsMatch(t, []string{
		"type peerBackend", "type raftEvents", "type systemEvents",
		"func wire", "func newPeers", "func wireFleet", "func wireMessages", "func wireReplicas",
	}, found, "give the type or function the parts that it uses, and not the RaftHost")
}

func TestHolderOfTheHostIsFound(t *testing.T) {
	found := holdersOfHost(t, "", `package host
		type field struct{ h *RaftHost }
		type embeds struct{ *RaftHost }
		type many map[int][]*RaftHost
		var global *RaftHost
		func newPart(h *RaftHost) {}
		func (p *part) takes(h *RaftHost) {}
		type RaftHost struct{}
		func Open() *RaftHost { return nil }
		func (h *RaftHost) Close() {}`)
	want := []string{"type field", "type embeds", "type many", "var global", "func newPart", "func takes"}
	require.Equal(t, want, found)
}

// holdersOfHost returns a file's types and variables that name RaftHost, and its functions that take one.
func holdersOfHost(t *testing.T, path string, source any) (found []string) {
	file, err := parser.ParseFile(token.NewFileSet(), path, source, parser.SkipObjectResolution)
	require.NoError(t, err)
	check := func(name string, typ ast.Node) {
		for n := range ast.Preorder(typ) {
			if id, ok := n.(*ast.Ident); ok && id.Name == "RaftHost" {
				found = append(found, name)
				return
			}
		}
	}
	for n := range ast.Preorder(file) {
		switch n := n.(type) {
		case *ast.TypeSpec:
			check("type "+n.Name.Name, n.Type)
		case *ast.ValueSpec:
			check("var "+n.Names[0].Name, n)
		case *ast.FuncDecl:
			check("func "+n.Name.Name, n.Type.Params)
		}
	}
	return found
}
