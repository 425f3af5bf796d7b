package engine

import (
	"errors"
	"syscall"
	"testing"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"
)

// unreadableLog fails every read of entries.
type unreadableLog struct {
	raftio.ILogDB
	err      error
	snapshot uint64
}

func (l unreadableLog) IterateEntries([]raftpb.Entry, uint64, uint64, uint64, uint64, uint64, uint64) (
	[]raftpb.Entry, uint64, error,
) {
	return nil, 0, l.err
}

func (l unreadableLog) GetSnapshot(uint64, uint64) (raftpb.Snapshot, error) {
	return raftpb.Snapshot{Index: l.snapshot}, nil
}

func TestFailedReadPanicsWithItsCause(t *testing.T) {
	read := func(l unreadableLog) error {
		_, _, err := readCheckedLog{l}.IterateEntries(nil, 0, 2, 1, 1, 9, 1<<20)
		return err
	}
	require.PanicsWithError(t, "read the Raft log of shard 2: "+syscall.EIO.Error(), func() {
		_ = read(unreadableLog{err: syscall.EIO})
	})
	require.ErrorIs(t, read(unreadableLog{err: syscall.EIO, snapshot: 5}), syscall.EIO, "the snapshot is sent instead")
	other := errors.New("not of the disk")
	require.ErrorIs(t, read(unreadableLog{err: other}), other)
}
