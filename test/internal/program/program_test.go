package program

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/testtier"
)

// TestProgramFollowsSourcesAndFlags builds a small stand-in, because a link of the real program takes seconds.
func TestProgramFollowsSourcesAndFlags(t *testing.T) {
	testtier.Integration(t, "the compiler")
	t.Chdir(t.TempDir())
	require.NoError(t, os.MkdirAll("cmd/tierq", 0o755))
	write := func(name, text string) { require.NoError(t, os.WriteFile(name, []byte(text), 0o644)) }
	says := func(path string, err error) string {
		require.NoError(t, err)
		require.Equal(t, "tierq", filepath.Base(path))
		out, err := exec.Command(path).CombinedOutput()
		require.NoError(t, err)
		return string(out)
	}
	write("go.mod", "module "+module+"\n\ngo 1.26\n")
	write("cmd/tierq/main.go", `package main; var version = "first"; func main() { print(version) }`)
	path, err := build()
	require.Equal(t, "first", says(path, err))
	again, err := build()
	require.NoError(t, err)
	require.Equal(t, path, again, "the second build finds the first one's link")
	require.Equal(t, "1.2.3", says(PathOfVersion("1.2.3")))

	write("cmd/tierq/main.go", `package main; var version = "second"; func main() { print(version) }`)
	require.Equal(t, "second", says(build()))
	require.Equal(t, "first", says(path, nil), "a test that runs keeps its program")

	t.Setenv("GOFLAGS", "-ldflags=-X=main.version=flagged")
	require.Equal(t, "flagged", says(build()))

	write("cmd/tierq/main.go", `package main; func main() { missing() }`)
	_, err = build()
	require.ErrorContains(t, err, "undefined: missing")
}
