package wal

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestAllocate holds each platform's calls to what the log expects of them.
func TestAllocate(t *testing.T) {
	f, err := osFS{}.Create(filepath.Join(t.TempDir(), "segment"))
	require.NoError(t, err)
	defer f.Close()
	_, err = f.WriteAt([]byte("head"), 0)
	require.NoError(t, err)

	want := append([]byte("head"), make([]byte, 1<<20-4)...)
	if err := f.Allocate(1 << 20); errors.Is(err, errNoAllocate) {
		want = want[:4]
	} else {
		require.NoError(t, err)
	}
	require.NoError(t, waitPromptly(f, f.Sync))

	size, err := f.Size()
	require.NoError(t, err)
	have := make([]byte, size)
	_, err = f.ReadAt(have, 0)
	require.NoError(t, err)
	require.Equal(t, want, have)
}

// Only the fleet tests skip fsyncs. An fsync that is really made fails on a closed file.
func TestSyncIsNotSkipped(t *testing.T) {
	f, err := osFS{}.Create(filepath.Join(t.TempDir(), "segment"))
	require.NoError(t, err)
	require.NoError(t, f.Close())
	require.Error(t, f.Sync())
}
