package engine

import (
	"bytes"
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/flow"
)

// The engine reads the log for each of its replicas in one pass, and keeps all that it has read until the pass ends.
// Most of those bodies are never used. The engine's limits differ, so a read shows what it is for.
const (
	// offerBytes is the most that the engine reads at once for a follower that lags. A larger entry goes alone.
	offerBytes = applyBytes + 1
	// applyBytes is the same for entries on their way to the state machine.
	applyBytes = 4 << 20
	// termBytes is the limit of a read that wants only an entry's term. A replica that has just started has no entry in
	// memory, so each of its votes and log lines would read a whole record, while all other shards wait.
	termBytes = 0

	// After passOfferBytes in one pass, each further offer reads only shortOfferBytes. A long pass would delay the
	// heartbeats of all shards.
	passOfferBytes  = 32 << 20
	shortOfferBytes = 64 << 10
)

// bodilessLog leaves out of the engine's reads the bodies that nobody needs, so those reads take no memory for each
// partition.
type bodilessLog struct {
	raftio.ILogDB
	// committed returns the commit index that the log has for a replica, or 0.
	committed func(shard, replica uint64) uint64
	// opened returns the index that a replica's state had when the engine opened it, or 0.
	opened func(shard, replica uint64) uint64
	// term returns the term of an entry without reading its body, or 0 if the entry must be read.
	term func(shard, replica, index uint64) (uint64, error)

	offered atomic.Uint64 // bytes that were read for followers since the last save, which ends each pass
}

// SaveRaftState implements raftio.ILogDB.
func (l *bodilessLog) SaveRaftState(updates []raftpb.Update, worker uint64) error {
	l.offered.Store(0)
	return l.ILogDB.SaveRaftState(updates, worker)
}

// IterateEntries implements raftio.ILogDB. The returned size includes the bodies that are left out.
func (l *bodilessLog) IterateEntries(into []raftpb.Entry, size, shard, replica, low, high, maxSize uint64,
) ([]raftpb.Entry, uint64, error) {
	if maxSize == termBytes && high == low+1 {
		if term, err := l.term(shard, replica, low); term != 0 || err != nil {
			return append(into, raftpb.Entry{Index: low, Term: term}), size, err
		}
	}
	if maxSize == offerBytes && shard != catalog.ShardID {
		return l.readOffer(into, size, shard, replica, low, high)
	}
	entries, size, err := l.ILogDB.IterateEntries(into, size, shard, replica, low, high, maxSize)
	if err == nil && maxSize == applyBytes {
		// The engine replays the log from its last snapshot, and skips what the state had at its opening.
		dropBodies(entries, l.opened(shard, replica), func(e *raftpb.Entry) { e.Cmd = nil })
	}
	return entries, size, err
}

// readOffer reads entries for a follower. A full follower gets committed entries from flow's own reads, and a witness
// gets no bodies at all.
func (l *bodilessLog) readOffer(into []raftpb.Entry, size, shard, replica, low, high uint64,
) ([]raftpb.Entry, uint64, error) {
	limit := uint64(offerBytes)
	if l.offered.Load() > passOfferBytes {
		limit = shortOfferBytes
	}
	entries, size, err := l.ILogDB.IterateEntries(into, size, shard, replica, low, high, limit)
	if err != nil {
		return nil, 0, err
	}
	l.offered.Add(size)
	dropBodies(entries, l.committed(shard, replica), flow.Omit)
	if size > limit {
		size = max(size, offerBytes+1) // The engine would take a short result below its own limit for a gap.
	}
	return entries, size, nil
}

// dropBodies applies drop to the entries up to an index. A change of membership keeps a copy of its body, because the
// original would keep its whole record in memory.
func dropBodies(entries []raftpb.Entry, upTo uint64, drop func(*raftpb.Entry)) {
	for i := 0; i < len(entries) && entries[i].Index <= upTo; i++ {
		if e := &entries[i]; e.IsConfigChange() {
			e.Cmd = bytes.Clone(e.Cmd)
		} else if len(e.Cmd) > 0 {
			drop(e)
		}
	}
}

// withoutBodies wraps the log that the engine reads.
func (e *Engine) withoutBodies(log raftio.ILogDB) raftio.ILogDB {
	return &bodilessLog{
		ILogDB: log,
		committed: func(shard, replica uint64) uint64 {
			own := e.raftLog.Load()
			if own == nil { // A stock log does not say.
				return 0
			}
			marks, _ := own.Marks(shard, replica)
			return marks.Commit
		},
		opened: func(shard, replica uint64) uint64 {
			if v, ok := e.replicas.Load(shard); ok && uint64(v.(*Replica).ID) == replica {
				return v.(*Replica).opened.Load()
			}
			return 0
		},
		term: func(shard, replica, index uint64) (uint64, error) {
			if own := e.raftLog.Load(); own != nil {
				return own.EntryTerm(shard, replica, index)
			}
			return 0, nil
		},
	}
}

// CheckReadable reads a replica's entries before its start, if the last process has ended by an error of the disk. The
// engine panics at a failed read, so one bad sector would otherwise end every process of the host.
func (e *Engine) CheckReadable(key datadir.ReplicaKey) error {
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
