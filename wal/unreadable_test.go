package wal

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

type unreadableFS struct{ fileSystem }

func (fs unreadableFS) Open(name string) (file, error) {
	f, err := fs.fileSystem.Open(name)
	return unreadableFile{f}, err
}

type unreadableFile struct{ file }

func (unreadableFile) ReadAt([]byte, int64) (int, error) { return 0, syscall.EIO }

// A host gives a corrupt log up, with all its replicas. An I/O error may pass.
func TestFailedReadIsNoCorruption(t *testing.T) {
	fs := newCrashFS()
	l, err := openFS(testOptions(1<<20), fs)
	require.NoError(t, err)
	require.NoError(t, l.Close())
	_, err = openFS(testOptions(1<<20), unreadableFS{fs})
	require.ErrorIs(t, err, syscall.EIO)
	require.NotErrorIs(t, err, ErrCorrupt)
}
