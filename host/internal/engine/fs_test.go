package engine

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWitnessSnapshotIsGoneAfterItsReading(t *testing.T) {
	fs := newEngineFS(t.TempDir(), "name")
	path := fs.PathJoin(os.TempDir(), witnessSnapshotName+"1")
	written, err := fs.Create(path)
	require.NoError(t, err)
	require.NoError(t, written.Close())
	read, err := fs.Open(path)
	require.NoError(t, err)
	require.NoError(t, read.Close())
	left, err := fs.memory.List(memoryDir)
	require.NoError(t, err)
	require.Empty(t, left)
}

func TestSnapshotIsFoundAtItsPresentPath(t *testing.T) {
	const snapshot = "00000000000000000001/snapshot-part-1/snapshot-1-1/snapshot-64/snapshot-64.gbsnap"
	root := t.TempDir()
	fs, path := newEngineFS(root, "new"), filepath.Join(root, "new", snapshot)
	require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	for _, saved := range []string{path, filepath.Join(root, "old", snapshot), filepath.Join("/moved/new", snapshot)} {
		f, err := fs.Open(saved)
		require.NoError(t, err, saved)
		require.NoError(t, f.Close())
	}
	other := filepath.Join(root, "old", "a/b/c/d/e.gbsnap")
	require.Equal(t, other, fs.presentPath(other))
}
