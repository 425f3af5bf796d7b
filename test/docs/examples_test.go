package docs

import (
	"io/fs"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The pages show the files that `make examples` and `make sdk` run.
func TestPagesShowTheExamples(t *testing.T) {
	for name, examples := range map[string][]string{
		"docs/use/python.md":          {"python/quickstart.py", "python/test_quickstart.py"},
		"docs/use/typescript.md":      {"typescript/quickstart.ts", "typescript/welcome.test.ts"},
		"docs/use/other-languages.md": {"haproxy.cfg"},
	} {
		page, err := fs.ReadFile(repository, name)
		require.NoError(t, err)
		for _, example := range examples {
			text, err := fs.ReadFile(repository, "docs/examples/"+example)
			require.NoError(t, err)
			require.True(t, strings.Contains(string(page), "\n"+string(text)+"```\n"), "copy %s into %s", example, name)
		}
	}
}
