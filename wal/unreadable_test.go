package wal

import (
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"
)

// unreadableFS fails one read or stat: that which brings left to 0.
type unreadableFS struct {
	fileSystem
	left *atomic.Int64
}

func (fs unreadableFS) Open(name string) (file, error) {
	f, err := fs.fileSystem.Open(name)
	return unreadableFile{f, fs.left}, err
}

type unreadableFile struct {
	file
	left *atomic.Int64
}

func (f unreadableFile) ReadAt(p []byte, off int64) (int, error) {
	if f.left.Add(-1) == 0 {
		return 0, syscall.EIO
	}
	return f.file.ReadAt(p, off)
}

func (f unreadableFile) Size() (int64, error) {
	if f.left.Add(-1) == 0 {
		return 0, syscall.EIO
	}
	return f.file.Size()
}

// A host gives a corrupt log up, with all its replicas. An I/O error may pass.
func TestNoFailedReadOfAnOpenIsCorruption(t *testing.T) {
	const segmentBytes = 1 << 20
	fs := newCrashFS()
	l, err := openFS(testOptions(segmentBytes), fs)
	require.NoError(t, err)
	for index := uint64(1); index <= 5; index++ { // They fill some segments.
		entries := []raftpb.Entry{{Index: index, Term: 1, Cmd: make([]byte, segmentBytes/3)}}
		update := raftpb.Update{ShardID: 1, ReplicaID: 1, State: raftpb.State{Term: 1}, EntriesToSave: entries}
		require.NoError(t, l.SaveRaftState([]raftpb.Update{update}, 1))
	}
	require.NoError(t, l.Close())

	for nth := int64(1); ; nth++ {
		failing := unreadableFS{fs, new(atomic.Int64)}
		failing.left.Store(nth)
		if l, err = openFS(testOptions(segmentBytes), failing); err == nil {
			failing.left.Store(0)
			require.NoError(t, l.Close())
			require.Greater(t, nth, int64(15), "the open has read the footers too")
			return
		}
		require.NotErrorIs(t, err, ErrCorrupt, "read %d", nth)
		require.ErrorIs(t, err, syscall.EIO, "read %d", nth)
	}
}
