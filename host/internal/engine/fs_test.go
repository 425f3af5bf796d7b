package engine

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWitnessSnapshotIsGoneAfterItsReading(t *testing.T) {
	fs := newEngineFS(t.TempDir())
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
