package docs

import (
	"io/fs"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The page shows the files that `make examples` runs.
func TestOtherLanguagesShowsTheExamples(t *testing.T) {
	page, err := fs.ReadFile(repository, "docs/use/other-languages.md")
	require.NoError(t, err)
	for _, name := range []string{
		"python/producer.py", "python/worker.py", "typescript/producer.ts", "typescript/worker.ts", "haproxy.cfg",
	} {
		text, err := fs.ReadFile(repository, "docs/examples/"+name)
		require.NoError(t, err)
		require.True(t, strings.Contains(string(page), "\n"+string(text)+"```\n"), "copy %s into the page", name)
	}
}
