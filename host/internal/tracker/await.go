package tracker

import (
	"context"
	"time"

	"github.com/tierq/tierq/queue"
)

// AwaitCopies waits until two full replicas have a committed entry on disk, and returns 2. It returns 1 as soon as no
// other full replica is in sync, or when ctx ends. This host must lead the shard. In a shard without a witness or a
// quarantine, the commit itself proves two copies.
func (t *Tracker) AwaitCopies(ctx context.Context, shard uint64, index queue.Index) int {
	p, ok := t.roster.Placement(shard)
	if ok && !t.countsByReports(p) && !t.standings.Of(shard).AnyQuarantined() {
		return 2
	}
	_, term := t.engine.OwnLeader(shard)
	return t.Await(ctx, shard, term, uint64(index), false)
}

// InSync returns how many full replicas of a shard that this host leads are in sync, this host's included. Quarantined
// replicas do not count. It returns 2 for a shard in which every commit proves two copies.
func (t *Tracker) InSync(shard uint64) int {
	p, ok := t.roster.Placement(shard)
	if !ok {
		return 1
	}
	all := t.standings.Of(shard)
	if all.AnyQuarantined() {
		if own, _ := t.engine.SelfReplica(shard); all.Of(own).Quarantined {
			return t.followersInSync(shard)
		}
	} else if !t.countsByReports(p) {
		return 2
	}
	return 1 + t.followersInSync(shard)
}

// AwaitInSync returns the same as InSync, but first waits up to a second for the first reports of a new shard's other
// full replicas.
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

// Await waits like AwaitCopies, but for an entry of a given term, which need not be committed yet. If the argument all
// is true, it waits until every full follower either has the entry or is out of sync.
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
