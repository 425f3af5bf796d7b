package arch

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var mayUseSockets = regexp.MustCompile(`_test\.go$|^\.\./\.\./(test|docs|internal/network|\.\w+)/|/node_modules/`)

func TestProductListensAndDialsInOnePlace(t *testing.T) {
	eachFile(t, ".go", func(files *token.FileSet, path string, file *ast.File) {
		if !mayUseSockets.MatchString(path) {
			for _, at := range ownSockets(file) {
				t.Errorf("%s would leave a test's network: use internal/network", files.Position(at))
			}
		}
		for _, seam := range []string{"network", "bootclock", "waitlock", "fsync"} {
			name := importedAs(file, seam, module+"/internal/"+seam)
			for n := range ast.Preorder(file) {
				simulated := seam == "network" && strings.Contains(path, "/test/sim/")
				if called(n, name) == "Replace" && !strings.Contains(path, "/internal/fleettest/") && !simulated {
					t.Errorf("%s: only package fleettest may call %s.Replace", files.Position(n.Pos()), seam)
				}
			}
		}
	})
}

func TestOwnSocketIsFound(t *testing.T) {
	for statement, want := range map[string]int{
		`net.Listen("tcp", a)`:                               1,
		`tls.Dial(kind, a, nil)`:                             1,
		`config.Listen(ctx, "tcp", a)`:                       1,
		`_ = http.Transport{DialContext: d.DialContext}`:     1,
		`_ = &http.Transport{}`:                              1,
		`s.ListenAndServe()`:                                 1,
		`_ = &http.Transport{DialContext: network.DialHTTP}`: 0,
		`network.Listen(a)`:                                  0,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", `package p; func f() {`+statement+`}`, 0)
		require.NoError(t, err)
		assert.Len(t, ownSockets(file), want, statement)
	}
}

var opensSocket = regexp.MustCompile(
	`^(net|tls)\.(Listen|Dial)\w*\(|^[\w.()]+\.(DialContext\(|ListenAndServe|(Listen|Dial)\(.*"tcp)`)

// ownSockets returns where a file listens or dials without package network.
func ownSockets(file *ast.File) (found []token.Pos) {
	setsDial := func(e ast.Expr) bool {
		field, ok := e.(*ast.KeyValueExpr)
		return ok && types.ExprString(field.Key) == "DialContext" &&
			!strings.HasSuffix(types.ExprString(field.Value), ".DialContext")
	}
	for n := range ast.Preorder(file) {
		switch n := n.(type) {
		case *ast.CallExpr:
			if opensSocket.MatchString(types.ExprString(n)) {
				found = append(found, n.Pos())
			}
		case *ast.CompositeLit:
			if n.Type != nil && types.ExprString(n.Type) == "http.Transport" && !slices.ContainsFunc(n.Elts, setsDial) {
				found = append(found, n.Pos())
			}
		}
	}
	return found
}
