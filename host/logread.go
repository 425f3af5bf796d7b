package host

import (
	"errors"
	"fmt"
	"syscall"
)

// checkReadable reads a replica's entries before its start, if the last process has ended by an error of the disk. The
// engine panics at a failed read, so one bad sector would otherwise end every process of the host.
func (e *engine) checkReadable(key replicaKey) error {
	log := e.raftLog.Load()
	if !e.diskHasFailed || log == nil {
		return nil
	}
	state, _ := log.ReadRaftState(key.Shard, key.Replica, 0) // The engine judges every other error.
	for next, end := state.FirstIndex, state.FirstIndex+state.EntryCount; next < end; {
		entries, _, err := log.IterateEntries(nil, 0, key.Shard, key.Replica, next, end, 1<<20)
		if errors.Is(err, syscall.EIO) {
			return fmt.Errorf("this replica starts once its Raft log can be read, so check the disk: %w", err)
		}
		if err != nil || len(entries) == 0 {
			break
		}
		next += uint64(len(entries))
	}
	return nil
}
