package lifecycle

import (
	"context"
	"errors"
	"fmt"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/store"
	"github.com/tierq/tierq/wal"
	"github.com/tierq/tierq/witness"
)

// ErrStockLog is the error for serving a state to a fetch, or for swapping one in, on a host that uses one of
// dragonboat's own logs.
var ErrStockLog = errors.New("fetching a state needs the host's own kind of Raft log")

// AnchoredLog is one replica's Raft log, with the operations that compute and store a state's snapshot metadata, an
// Anchor. Its methods may write only while dragonboat has released the replica.
type AnchoredLog struct {
	Log *wal.Log
	Key datadir.ReplicaKey
}

// logFit is the result of comparing a log with the index and term of a fetched state (an Anchor).
type logFit int

const (
	logCovers  logFit = iota // the newest snapshot record is at or above the state's index
	logMatches               // the log has an entry of that index and term, so the later entries must be kept
	logLacks                 // the log ends before that index, or has an entry of another term there
)

// fit compares the log with the index and term of a fetched state, by the rule of Raft's InstallSnapshot.
func (l AnchoredLog) fit(a Anchor) (logFit, error) {
	marks, _ := l.Log.Marks(l.Key.Shard, l.Key.Replica)
	if marks.SnapshotIndex >= a.Index {
		return logCovers, nil
	}
	// The entry may lie in the damaged record that a heal is to get rid of. Raft's read of it would stop the host.
	entry := wal.IndexRange{First: a.Index, Last: a.Index}
	if err := l.Log.VerifyRetained(l.Key.Shard, l.Key.Replica, entry, nil); errors.Is(err, wal.ErrCorrupt) {
		if marks.Commit >= a.Index {
			return logMatches, nil
		} else if marks.Last == a.Index {
			return logLacks, nil
		}
	}
	list, _, err := l.Log.IterateEntries(nil, 0, l.Key.Shard, l.Key.Replica, a.Index, a.Index+1, 1)
	switch {
	case err != nil:
		return 0, err
	case len(list) == 1 && list[0].Term == a.Term:
		return logMatches, nil
	case marks.Commit >= a.Index:
		return 0, fmt.Errorf("the committed entry %d is not of the anchor's term %d", a.Index, a.Term)
	}
	return logLacks, nil
}

// update returns the replica's saved term, vote and commit index. If the saved term is below a.Term, it raises the
// term, as any message of that term would, and clears the vote: the replica cannot have voted in the new term.
func (l AnchoredLog) update(a Anchor) (raftpb.Update, error) {
	saved, err := l.Log.ReadRaftState(l.Key.Shard, l.Key.Replica, 0)
	if err != nil && !errors.Is(err, raftio.ErrNoSavedLog) {
		return raftpb.Update{}, err
	}
	u := raftpb.Update{ShardID: l.Key.Shard, ReplicaID: l.Key.Replica, State: saved.State}
	if u.Term < a.Term {
		u.Term, u.Vote = a.Term, 0
	}
	return u, nil
}

// saveTerm saves a Raft term of at least a.Term in the replica's log. A swap must call it before it writes the fetched
// state to the store. Dragonboat treats a replica without a saved term as new, and panics if such a replica's state is
// not empty. With the term saved, the replica can start safely even if the swap is never finished.
func (l AnchoredLog) saveTerm(a Anchor) error {
	u, err := l.update(a)
	if err != nil {
		return err
	}
	return l.Log.SaveRaftState([]raftpb.Update{u}, 0)
}

// SaveRecord saves a fetched state's index, term and membership as the log's newest snapshot record, durably. The state
// itself must be durable already. A second call changes nothing.
func (l AnchoredLog) SaveRecord(a Anchor) error {
	fit, err := l.fit(a)
	if err != nil || fit == logCovers {
		return err
	}
	u, err := l.update(a)
	if err != nil {
		return err
	}
	u.Commit = max(u.Commit, a.Index)
	save := func() error { return l.Log.SaveRaftState([]raftpb.Update{u}, 0) }
	if fit == logLacks {
		u.Snapshot = a.record()
		return save() // This drops every entry.
	}
	if err := save(); err != nil {
		return err
	}
	u.Snapshot = a.record()
	return l.Log.SaveSnapshots([]raftpb.Update{u}) // This drops no entry.
}

// ErrNotListable says that a replica's log and state do not describe the same moment: the replica is behind, installs a
// snapshot, or has just compacted its log. The caller tries again.
var ErrNotListable = errors.New("the replica cannot list its state yet")

// Doubts reports whether the replica's log may disagree with its state in the store. That is, the log's entries up to
// a.Index may not be the entries that were applied to produce that state.
//
// This can happen only after an unfinished swap. A swap first writes the fetched state and its anchor to the store, and
// then records the anchor in the Raft log. If the stored anchor is unusable, the second step never happens, and the log
// keeps its old entries. Doubts then returns true until the log's commit index reaches a.Index.
func (l AnchoredLog) Doubts(state *store.Shard, a Anchor) bool {
	marks, _ := l.Log.Marks(l.Key.Shard, l.Key.Replica)
	_, marked, err := state.Mark()
	return (marked || err != nil) && marks.Commit < a.Index
}

// Reach returns the highest committed index at which the state is still the same as at the given applied index. Only
// no-ops and changes of membership lie between the two indexes.
func (l AnchoredLog) Reach(applied uint64) (uint64, error) {
	record, err := l.Log.GetSnapshot(l.Key.Shard, l.Key.Replica)
	if err != nil {
		return 0, err
	} else if applied == 0 || record.OnDiskIndex > applied {
		return 0, ErrNotListable
	}
	marks, _ := l.Log.Marks(l.Key.Shard, l.Key.Replica)
	index := max(applied, record.Index)
	for ; index < marks.Commit; index++ {
		next, _, err := l.Log.IterateEntries(nil, 0, l.Key.Shard, l.Key.Replica, index+1, index+2, 1)
		if err != nil || len(next) == 0 || !next[0].IsConfigChange() && !next[0].IsEmpty() {
			return index, err
		}
	}
	return index, nil
}

// AnchorOf returns the Raft snapshot metadata for a state of the store: its log index, and the term and membership at
// that index. It takes the term and the membership from the newest snapshot record, and updates them by the log's later
// entries.
func (l AnchoredLog) AnchorOf(ctx context.Context, s *store.Snapshot) (Anchor, error) {
	meta, _, err := queue.PositionOf(s)
	if err != nil {
		return Anchor{}, err
	}
	record, err := l.Log.GetSnapshot(l.Key.Shard, l.Key.Replica)
	if err != nil {
		return Anchor{}, err
	}
	a := Anchor{Shard: l.Key.Shard, Applied: uint64(meta.Applied), Term: record.Term}
	if a.Index, err = l.Reach(a.Applied); err != nil {
		return Anchor{}, err
	}
	var changes []raftpb.Entry
	for next := record.Index + 1; next <= a.Index; {
		list, _, err := l.Log.IterateEntries(nil, 0, l.Key.Shard, l.Key.Replica, next, a.Index+1, scanBytes)
		if err != nil {
			return Anchor{}, err
		} else if len(list) == 0 || ctx.Err() != nil {
			return Anchor{}, ErrNotListable
		}
		for _, e := range list {
			if a.Term, next = e.Term, e.Index+1; e.IsConfigChange() {
				changes = append(changes, e)
			}
		}
	}
	a.Members, err = witness.Membership(record.Membership, changes)
	return a, err
}

// scanBytes bounds the entries that AnchorOf reads from the log at once.
const scanBytes = 4 << 20

// Pending returns the snapshot metadata of an interrupted swap. It returns true only if the replica's next start would
// drop all entries of the log, and put a snapshot record with that metadata in their place.
func (l AnchoredLog) Pending(state *store.Shard) (Anchor, bool) {
	// The error means that the swap's metadata in the store are unusable. A replica's start ignores such metadata, and
	// so does this method.
	a, marked, _ := storedAnchor(state)
	if !marked {
		return Anchor{}, false
	}
	fit, err := l.fit(a)
	return a, err == nil && fit == logLacks
}
