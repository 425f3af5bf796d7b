package catchup

import (
	"context"
	"errors"
	"time"

	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/lifecycle"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/store"
)

const (
	// listingScanBytes is the size of a replica's log above which Listing first has the engine save a new snapshot
	// record. To find the term and membership of a state, Listing scans the entries after the newest record. In a log
	// of this size, saving a new record is cheaper than that scan.
	listingScanBytes = 64 << 20
	// listingPause is the pause before Listing tries again, if the replica cannot give a consistent state yet.
	listingPause = 20 * time.Millisecond
)

// Listing returns a snapshot of this host's full replica of a shard, its applied index, and the encoded Raft snapshot
// metadata (a lifecycle.Anchor) with which another replica can swap that state in. The caller closes the snapshot. No
// quorum is needed. Listing waits, until ctx ends, for a state that has every command up to minIndex.
func (m *Manager) Listing(
	ctx context.Context, shard, minIndex uint64,
) (s *store.Snapshot, index uint64, anchor []byte, err error) {
	if !m.engine.Enter() {
		return nil, 0, nil, task.ShuttingDown()
	}
	defer m.engine.Leave()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(m.Tasks.Context(), cancel)()
	for ; ctx.Err() == nil; task.Pause(ctx, listingPause) {
		if s, a, err := m.listOnce(ctx, shard, minIndex); err == nil {
			return s, a.Applied, a.Encode(), nil
		} else if !errors.Is(err, lifecycle.ErrNotListable) {
			return nil, 0, nil, err
		}
	}
	if m.Tasks.Stopped() {
		return nil, 0, nil, task.ShuttingDown()
	}
	return nil, 0, nil, &code.Error{
		Code: code.DeadlineExceeded, Effect: code.EffectNone, Text: lifecycle.ErrNotListable.Error(), Cause: ctx.Err(),
	}
}

func (m *Manager) listOnce(ctx context.Context, shard, minIndex uint64) (*store.Snapshot, lifecycle.Anchor, error) {
	run, err := m.engine.FullReplica(shard)
	if err != nil {
		return nil, lifecycle.Anchor{}, err
	}
	l := lifecycle.AnchoredLog{Log: m.engine.RaftLog(), Key: run.Key()}
	if _, open := run.State(); !open {
		return nil, lifecycle.Anchor{}, engine.NotReplica(shard)
	} else if l.Log == nil {
		return nil, lifecycle.Anchor{}, lifecycle.ErrStockLog
	}
	// Check that the replica has reached minIndex before taking a snapshot of the store. This check is cheap, and
	// Listing repeats it many times while the replica is behind.
	if reach, err := l.Reach(run.Applied()); err != nil {
		return nil, lifecycle.Anchor{}, err
	} else if reach < minIndex {
		return nil, lifecycle.Anchor{}, lifecycle.ErrNotListable
	}
	if l.Log.EntryBytes(shard, l.Key.Replica) > listingScanBytes {
		m.engine.SnapshotWithoutCompaction(ctx, shard)
	}
	state, err := m.store.Shard(shard)
	if err != nil {
		return nil, lifecycle.Anchor{}, err
	}
	s := state.Snapshot()
	a, err := l.AnchorOf(ctx, s)
	if now, _ := m.engine.FullReplica(shard); err == nil && (now != run || a.Index < minIndex || l.Doubts(state, a)) {
		err = lifecycle.ErrNotListable
	}
	if err != nil {
		return nil, lifecycle.Anchor{}, errors.Join(err, s.Close())
	}
	return s, a, nil
}
