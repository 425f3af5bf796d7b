package arch

import (
	"go/ast"
	"go/token"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var (
	linkedName     = regexp.MustCompile(`(?m)^//go:linkname \w+ \S+\.(\w+)$`)
	reflectedField = regexp.MustCompile(`(?:FieldByName\(|privateField\[.*, )"(\w+)"`)
)

func TestUpgradeRecipeNamesEachPrivatePartOfTheEngine(t *testing.T) {
	page, err := os.ReadFile("../../MAINTAINING.md")
	require.NoError(t, err)
	_, recipe, _ := strings.Cut(string(page), "## Upgrade dragonboat")
	recipe, _, _ = strings.Cut(recipe, "\n## ")
	found := 0
	eachFile(t, ".go", func(_ *token.FileSet, path string, file *ast.File) {
		if importedAs(file, "unsafe", "unsafe") == "" || strings.HasSuffix(path, "_test.go") {
			return
		}
		if strings.Contains(path, "/test/sim/internal/machine/") {
			return // It links to the simulation's own additions to the runtime.
		}
		source, err := os.ReadFile(path)
		require.NoError(t, err)
		path = strings.TrimPrefix(path, "../../")
		uses := append(linkedName.FindAllSubmatch(source, -1), reflectedField.FindAllSubmatch(source, -1)...)
		for _, use := range uses {
			found++
			if !strings.Contains(recipe, "`"+path+"`") || !strings.Contains(recipe, "`"+string(use[1])+"`") {
				t.Errorf(`"Upgrade dragonboat" in MAINTAINING.md must name %s of %s`, use[1], path)
			}
		}
	})
	require.NotZero(t, found)
}
