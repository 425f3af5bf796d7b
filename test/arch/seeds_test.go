package arch

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const testseed = module + "/test/testseed"

// TestSeedsAreFixed fails on a test whose random choices differ from run to run.
func TestSeedsAreFixed(t *testing.T) {
	usesRapid, seeded := map[string]bool{}, map[string]bool{}
	eachTestFile(t, func(files *token.FileSet, path string, file *ast.File) {
		if importedAs(file, "rapid", "pgregory.net/rapid") != "" {
			usesRapid[filepath.Dir(path)] = true
		}
		if importedAs(file, "testseed", testseed) != "" || file.Name.Name == "testseed" {
			seeded[filepath.Dir(path)] = true
		}
		for _, at := range unseeded(file) {
			t.Errorf("%s differs from run to run: use rand.New with testseed.Or", files.Position(at))
		}
	})
	require.NotEmpty(t, usesRapid)
	for dir := range usesRapid {
		assert.True(t, seeded[dir], "%s uses rapid with a random seed: add `import _ %q` to a test file", dir, testseed)
	}
}

func TestUnseededIsFound(t *testing.T) {
	for statement, want := range map[string]int{
		"n := mrand.IntN(3)":                                 1,
		"seed := uint64(time.Now().UnixNano())":              1,
		"r := mrand.NewPCG(uint64(time.Now().Unix()), 1)":    1,
		"r, at := mrand.New(mrand.NewPCG(1, 2)), time.Now()": 0,
	} {
		source := `package p; import mrand "math/rand/v2"; func f() {` + statement + `}`
		file, err := parser.ParseFile(token.NewFileSet(), "", source, 0)
		require.NoError(t, err)
		assert.Len(t, unseeded(file), want, statement)
	}
}

// eachTestFile parses the test files of the whole checkout.
func eachTestFile(t *testing.T, visit func(files *token.FileSet, path string, file *ast.File)) {
	eachFile(t, "_test.go", visit)
}

func eachFile(t *testing.T, suffix string, visit func(files *token.FileSet, path string, file *ast.File)) {
	files := token.NewFileSet()
	require.NoError(t, filepath.WalkDir("../..", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, suffix) {
			return err
		}
		file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
		if err == nil {
			visit(files, path, file)
		}
		return err
	}))
}

var seedName = regexp.MustCompile(`(?i)seed$`)

// unseeded returns where file draws from the global source of math/rand or takes a seed from the clock.
func unseeded(file *ast.File) (found []token.Pos) {
	rand := importedAs(file, "rand", "math/rand", "math/rand/v2")
	for n := range ast.Preorder(file) {
		if name := called(n, rand); name != "" && (!strings.HasPrefix(name, "New") || readsClock(n)) {
			found = append(found, n.Pos())
		}
		if assign, ok := n.(*ast.AssignStmt); ok {
			if id, ok := assign.Lhs[0].(*ast.Ident); ok && seedName.MatchString(id.Name) && readsClock(assign.Rhs[0]) {
				found = append(found, n.Pos())
			}
		}
	}
	return found
}

func readsClock(root ast.Node) bool {
	for n := range ast.Preorder(root) {
		if called(n, "time") == "Now" {
			return true
		}
	}
	return false
}

// called returns F if n is the call pkg.F(…), else "".
func called(n ast.Node, pkg string) string {
	if call, ok := n.(*ast.CallExpr); ok {
		if selector, ok := call.Fun.(*ast.SelectorExpr); ok {
			if id, ok := selector.X.(*ast.Ident); ok && id.Name == pkg {
				return selector.Sel.Name
			}
		}
	}
	return ""
}

// importedAs returns the name under which file imports any of paths, or "". The package's own name is usual.
func importedAs(file *ast.File, usual string, paths ...string) string {
	for _, spec := range file.Imports {
		if slices.Contains(paths, strings.Trim(spec.Path.Value, `"`)) {
			if spec.Name != nil {
				return spec.Name.Name
			}
			return usual
		}
	}
	return ""
}
