package arch

import (
	"go/ast"
	"go/token"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBubblesComeFromFaketime(t *testing.T) {
	users := 0
	eachTestFile(t, func(files *token.FileSet, _ string, file *ast.File) {
		synctest := importedAs(file, "synctest", "testing/synctest")
		if synctest == "" {
			return
		}
		users++
		for n := range ast.Preorder(file) {
			if called(n, synctest) == "Test" {
				t.Errorf("%s can crash the race detector: call faketime.Test", files.Position(n.Pos()))
			}
		}
	})
	require.NotZero(t, users)
}
