package datadir

import (
	"encoding/binary"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// TestDataDirectoryNameIsSynced watches for the open that a sync of the parent needs; the sync itself has no event.
func TestDataDirectoryNameIsSynced(t *testing.T) {
	parent := t.TempDir()
	watch, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	require.NoError(t, err)
	defer unix.Close(watch)
	_, err = unix.InotifyAddWatch(watch, parent, unix.IN_OPEN)
	require.NoError(t, err)

	lock, err := LockDir(filepath.Join(parent, "data"))
	require.NoError(t, err)
	require.NoError(t, lock.Release())

	events := make([]byte, 4096)
	_, err = unix.Read(watch, events)
	require.NoError(t, err, "the parent was never opened")
	require.Zero(t, binary.NativeEndian.Uint32(events[12:]), "the event has no name: it is of the parent itself")
}
