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

// A step worker is a goroutine of dragonboat that runs Raft for many replicas, one after the other. In one pass over
// those replicas, it reads log entries, and keeps them in memory until the pass ends. Most of their bodies are never
// used. Each kind of read gets its own size limit here, so that bodilessLog can tell a read's purpose from its limit.
const (
	// offerBytes is the size limit when the leader reads entries to send to a follower that lags. A single larger entry
	// is still read.
	offerBytes = applyBytes + 1
	// applyBytes is the limit of a read for the state machine.
	applyBytes = 4 << 20
	// termBytes is the limit of a read that needs only an entry's term. bodilessLog answers such a read without loading
	// the entry. A replica that has just started has no entry in memory, and dragonboat looks a term up for each vote
	// and for each line that it logs. Loading a whole record from disk each time would delay all other shards.
	termBytes = 0

	// Once a pass has read passOfferBytes for followers, each further such read is limited to shortOfferBytes. A long
	// pass would delay the heartbeats of all shards.
	passOfferBytes  = 32 << 20
	shortOfferBytes = 64 << 10
)

// bodilessLog wraps the Raft log, and strips the message bodies that nobody needs from the entries that dragonboat
// reads. The memory of a pass then does not grow with the number of partitions.
type bodilessLog struct {
	raftio.ILogDB
	// committed returns the commit index that the log has for a replica, or 0.
	committed func(shard, replica uint64) uint64
	// opened returns the index that a replica's state had when the engine opened it, or 0.
	opened func(shard, replica uint64) uint64
	// term returns the term of an entry without reading its body, or 0 if the entry must be read.
	term func(shard, replica, index uint64) (uint64, error)

	// offered counts the bytes read for followers in the step worker's present pass over its replicas. The save at the
	// end of each pass resets it.
	offered atomic.Uint64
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
		// After a start, the engine replays the log from its last snapshot, and skips the entries that the state
		// already has.
		dropBodies(entries, l.opened(shard, replica), func(e *raftpb.Entry) { e.Cmd = nil })
	}
	return entries, size, err
}

// readOffer reads entries for a follower, and strips the bodies of the committed ones. Package flow reads those bodies
// itself when it sends them to a full follower, and a witness gets no bodies at all.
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
		// The read has stopped at a size limit that may be lower than the engine's. The engine would mistake the
		// missing entries for a gap in the log, so it is told that its own limit was exceeded.
		size = max(size, offerBytes+1)
	}
	return entries, size, nil
}

// dropBodies calls drop for each entry that has a body and whose index is at most upTo. A change of membership is the
// exception: it keeps its body. dropBodies copies that body, because the original slice would keep the whole log record
// in memory.
func dropBodies(entries []raftpb.Entry, upTo uint64, drop func(*raftpb.Entry)) {
	for i := 0; i < len(entries) && entries[i].Index <= upTo; i++ {
		if e := &entries[i]; e.IsConfigChange() {
			e.Cmd = bytes.Clone(e.Cmd)
		} else if len(e.Cmd) > 0 {
			drop(e)
		}
	}
}

// withoutBodies wraps the log that the engine reads in a bodilessLog.
func (e *Engine) withoutBodies(log raftio.ILogDB) raftio.ILogDB {
	return &bodilessLog{
		ILogDB: log,
		committed: func(shard, replica uint64) uint64 {
			own := e.raftLog.Load()
			if own == nil { // Dragonboat's own logs do not tell their commit index.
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

// CheckReadable reads all of a replica's entries before its start, if the last process was ended by an error of the
// disk. Dragonboat panics at a failed read, so one bad sector would otherwise crash the host at every start.
func (e *Engine) CheckReadable(key datadir.ReplicaKey) error {
	log := e.raftLog.Load()
	if !e.diskHasFailed || log == nil {
		return nil
	}
	state, _ := log.ReadRaftState(key.Shard, key.Replica, 0) // Any error but EIO is left to the engine.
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
