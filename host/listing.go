package host

import (
	"context"
	"errors"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/store"
	"github.com/tierq/tierq/witness"
)

const (
	// listingScanBytes is the size of log above which a new snapshot record is cheaper than reading the entries.
	listingScanBytes = 64 << 20
	// listingPause is the time between two looks at a replica that cannot list yet.
	listingPause = 20 * time.Millisecond
)

// errNotListable says that a replica's log and state do not show one moment: the replica is behind, installs a state,
// or has just cut its log.
var errNotListable = errors.New("the replica cannot list its state yet")

// listing implements RaftHost.Listing.
func (c *catchUp) listing(
	ctx context.Context, shard, minIndex uint64,
) (s *store.Snapshot, index uint64, anchor []byte, err error) {
	if !c.engine.gate.enter() {
		return nil, 0, nil, task.ShuttingDown()
	}
	defer c.engine.gate.leave()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.tasks.Context(), cancel)()
	for ; ctx.Err() == nil; task.Pause(ctx, listingPause) {
		if s, a, err := c.listOnce(ctx, shard, minIndex); err == nil {
			return s, a.applied, a.encode(), nil
		} else if !errors.Is(err, errNotListable) {
			return nil, 0, nil, err
		}
	}
	if c.tasks.Stopped() {
		return nil, 0, nil, task.ShuttingDown()
	}
	return nil, 0, nil, &code.Error{
		Code: code.DeadlineExceeded, Effect: code.EffectNone, Text: errNotListable.Error(), Cause: ctx.Err(),
	}
}

func (c *catchUp) listOnce(ctx context.Context, shard, minIndex uint64) (*store.Snapshot, anchor, error) {
	run, err := c.engine.running(shard)
	if err != nil {
		return nil, anchor{}, err
	}
	l := anchoredLog{c.engine.raftLog.Load(), replicaKey{Shard: shard, Replica: uint64(run.id)}}
	if _, open := run.state.get(); !open {
		return nil, anchor{}, notReplica(shard)
	} else if l.log == nil {
		return nil, anchor{}, errStockLog
	}
	// The cheap test comes first, since a replica that is behind is asked again and again.
	if reach, err := l.reach(run.applied.Load()); err != nil {
		return nil, anchor{}, err
	} else if reach < minIndex {
		return nil, anchor{}, errNotListable
	}
	if l.log.EntryBytes(shard, l.key.Replica) > listingScanBytes {
		c.engine.recordWithoutCut(ctx, shard)
	}
	state, err := c.states.store.Shard(shard)
	if err != nil {
		return nil, anchor{}, err
	}
	s := state.Snapshot()
	a, err := l.anchorOf(ctx, s)
	if now, _ := c.engine.running(shard); err == nil && (now != run || a.index < minIndex || l.doubts(state, a)) {
		err = errNotListable
	}
	if err != nil {
		return nil, anchor{}, errors.Join(err, s.Close())
	}
	return s, a, nil
}

// doubts says whether the entries up to an anchor may differ from those that made the state. That takes a switch whose
// mark was ignored.
func (l anchoredLog) doubts(state *store.Shard, a anchor) bool {
	marks, _ := l.log.Marks(l.key.Shard, l.key.Replica)
	_, marked, err := state.Mark()
	return (marked || err != nil) && marks.Commit < a.index
}

// reach returns the last committed index at which the state is still the state at applied.
func (l anchoredLog) reach(applied uint64) (uint64, error) {
	record, err := l.log.GetSnapshot(l.key.Shard, l.key.Replica)
	if err != nil {
		return 0, err
	} else if applied == 0 || record.OnDiskIndex > applied {
		return 0, errNotListable
	}
	marks, _ := l.log.Marks(l.key.Shard, l.key.Replica)
	index := max(applied, record.Index)
	for ; index < marks.Commit; index++ {
		next, _, err := l.log.IterateEntries(nil, 0, l.key.Shard, l.key.Replica, index+1, index+2, 1)
		if err != nil || len(next) == 0 || !next[0].IsConfigChange() && !next[0].IsEmpty() {
			return index, err
		}
	}
	return index, nil
}

// anchorOf carries the term and the membership of the newest snapshot record forward to a state.
func (l anchoredLog) anchorOf(ctx context.Context, s *store.Snapshot) (anchor, error) {
	meta, _, err := queue.PositionOf(s)
	if err != nil {
		return anchor{}, err
	}
	record, err := l.log.GetSnapshot(l.key.Shard, l.key.Replica)
	if err != nil {
		return anchor{}, err
	}
	a := anchor{shard: l.key.Shard, applied: uint64(meta.Applied), term: record.Term}
	if a.index, err = l.reach(a.applied); err != nil {
		return anchor{}, err
	}
	var changes []raftpb.Entry
	for next := record.Index + 1; next <= a.index; {
		list, _, err := l.log.IterateEntries(nil, 0, l.key.Shard, l.key.Replica, next, a.index+1, tailBytes)
		if err != nil {
			return anchor{}, err
		} else if len(list) == 0 || ctx.Err() != nil {
			return anchor{}, errNotListable
		}
		for _, e := range list {
			if a.term, next = e.Term, e.Index+1; e.IsConfigChange() {
				changes = append(changes, e)
			}
		}
	}
	a.members, err = witness.Membership(record.Membership, changes)
	return a, err
}
