package engine

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/wal"
)

// readCheckedLog wraps the Raft log, so that a failed read ends the process with its cause.
//
// A leader takes any failed read for a compacted log, and sends its snapshot instead. If it has none, dragonboat panics
// with "got an empty snapshot". The operator would then look for a bug, and the next start would suspect a replica and
// not the disk.
type readCheckedLog struct{ raftio.ILogDB }

// IterateEntries implements raftio.ILogDB.
func (l readCheckedLog) IterateEntries(ents []raftpb.Entry, size, shard, replica, low, high, maxSize uint64) (
	[]raftpb.Entry, uint64, error,
) {
	ents, size, err := l.ILogDB.IterateEntries(ents, size, shard, replica, low, high, maxSize)
	if err == nil {
		return ents, size, nil
	}
	if _, ofDisk := errors.AsType[syscall.Errno](err); ofDisk || errors.Is(err, wal.ErrCorrupt) {
		if snapshot, unknown := l.GetSnapshot(shard, replica); unknown == nil && raftpb.IsEmptySnapshot(snapshot) {
			panic(fmt.Errorf("read the Raft log of shard %d: %w", shard, err))
		}
	}
	return nil, 0, err
}
