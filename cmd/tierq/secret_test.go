package main

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
)

func requirePrivateFile(t *testing.T, path string) {
	t.Helper()
	info, err := os.Lstat(path)
	require.NoError(t, err)
	require.EqualValues(t, 0o600, info.Mode())
	require.NotZero(t, info.Size())
}

func TestTokenFilesArePrivate(t *testing.T) { fleettest.Run(t, testTokenFilesArePrivate) }

func testTokenFilesArePrivate(t *testing.T) {
	s, dir := newShell(t, 1), t.TempDir()
	file, link, target := filepath.Join(dir, "token"), filepath.Join(dir, "link"), filepath.Join(dir, "target")
	require.Empty(t, s.ok("token", "generate", "--file", file))
	requirePrivateFile(t, file)
	require.NoError(t, os.Symlink(target, link))
	for _, path := range []string{file, link} {
		_, errs, exit := s.run("token", "generate", "--file", path)
		require.Equal(t, exitUsage, exit, errs)
	}
	require.NoFileExists(t, target)

	_, errs, _ := s.run("status", "--token-file", file)
	require.Empty(t, errs)
	require.NoError(t, os.Chmod(file, 0o644))
	_, errs, exit := s.run("doctor", "--token-file", file)
	require.Equal(t, exitOK, exit)
	require.Equal(t, "tierq: warning: other users can read the file of --token-file: run `chmod 600 "+file+"`\n", errs)

	redirected, err := os.Create(file)
	require.NoError(t, err)
	defer redirected.Close()
	var stderr bytes.Buffer
	require.Equal(t, exitOK, run(t.Context(), []string{"token", "generate"}, nil, redirected, &stderr))
	require.Contains(t, stderr.String(), "use --file")
}
