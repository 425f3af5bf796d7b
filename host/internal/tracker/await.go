package tracker

import (
	"context"
	"time"

	"github.com/tierq/tierq/queue"
)

// AwaitCopies implements RaftHost.AwaitCopies.
func (t *Tracker) AwaitCopies(ctx context.Context, shard uint64, index queue.Index) int {
	p, ok := t.roster.Placement(shard)
	if ok && !t.countsByReports(p) && !t.standings.Of(shard).AnyQuarantined() {
		return 2
	}
	_, term := t.engine.OwnLeader(shard)
	return t.Await(ctx, shard, term, uint64(index), false)
}

// InSync is inSync with this host's replica.
func (t *Tracker) InSync(shard uint64) int {
	p, ok := t.roster.Placement(shard)
	if !ok {
		return 1
	}
	all := t.standings.Of(shard)
	if all.AnyQuarantined() {
		if own, _ := t.engine.SelfReplica(shard); all.Of(own).Quarantined {
			return t.FollowersInSync(shard)
		}
	} else if !t.countsByReports(p) {
		return 2
	}
	return 1 + t.FollowersInSync(shard)
}

func (t *Tracker) AwaitInSync(ctx context.Context, shard uint64) int {
	if n := t.InSync(shard); n > 1 {
		return n
	}
	for {
		young, changed := t.isNew(shard)
		n := t.InSync(shard)
		if n > 1 || !young {
			return n
		}
		timer := time.NewTimer(CopyTimeout / 3)
		select {
		case <-changed:
		case <-timer.C:
		case <-ctx.Done():
			return n
		case <-t.Tasks.Context().Done():
			return n
		}
		timer.Stop()
	}
}

// Await is AwaitCopies for an entry that a leader of a term sent. With all it waits until no full replica is in sync
// that lacks the entry.
func (t *Tracker) Await(ctx context.Context, shard, term, index uint64, all bool) int {
	began := time.Now()
	var timer *time.Timer
	for {
		have, may, changed := t.count(shard, term, index, all)
		switch {
		case have > 0 && (!all || may == 0):
			return 2
		case may == 0:
			return 1
		}
		if timer == nil {
			timer = time.NewTimer(CopyTimeout)
			defer timer.Stop()
		}
		select {
		case <-changed:
		case <-timer.C:
			t.expire(shard, term, index, began)
			timer.Reset(CopyTimeout / 3)
		case <-ctx.Done():
			return 1
		case <-t.Tasks.Context().Done():
			return 1
		}
	}
}
