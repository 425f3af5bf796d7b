package election

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/quarantine"
	"github.com/tierq/tierq/queue"
)

// A replica on a standby host leads only if no other replica can (DESIGN.md#standby-hosts). This file keeps such a
// replica from winning the elections that it starts by itself, and gives the catalog's leadership back. The leadership
// of a partition is given back by node/internal/assign.

const (
	// deferTimeouts is for how many election timeouts a standby lets the other replicas go first. Each of them has
	// campaigned at least once in that time.
	deferTimeouts = 2
	// forgetTimeouts is after how many election timeouts without a campaign the shard is taken to have had a leader.
	forgetTimeouts = 3
)

// deferral is how long a standby's replica has been campaigning. Safe for concurrent use.
type deferral struct {
	mu    sync.Mutex
	until time.Time // the end of the time in which the other replicas go first
	last  time.Time // when the replica last campaigned
}

// deferrals holds the deferral of each replica.
var deferrals = engine.NewSlot[deferral]()

// defers records a campaign, and reports whether the other replicas still go first.
func (d *deferral) defers(now time.Time, timeout time.Duration) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if now.Sub(d.last) > forgetTimeouts*timeout {
		d.until = now.Add(deferTimeouts * timeout)
	}
	d.last = now
	return now.Before(d.until)
}

// waive lets the replica win the campaign that begins now, because it is known that no other replica can lead.
func (d *deferral) waive(now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.until, d.last = now, now
}

// deferToOthers makes a standby's request for a vote or a pre-vote claim an empty log, while another replica should
// lead. Every voter then rejects the request. Unlike a dropped request, it still wakes the cold replicas, and makes a
// replica that has lost the leader campaign at once (longerlog.go). A candidate that understates its log can only
// lose votes, so Raft stays safe.
func (o *Observer) deferToOthers(m *raftpb.Message) {
	if m.Type != raftpb.RequestVote && m.Type != raftpb.RequestPreVote || !o.roster.Catalog().Standby(o.HostID) {
		return
	}
	run, ok := o.engine.Replica(m.ShardID)
	if !ok || !deferrals.Of(run).defers(time.Now(), time.Duration(o.ElectionTicks)*o.RTT) {
		return
	}
	if regularCanLead(o.roster, o.standings, m.ShardID, 0) {
		m.LogIndex, m.LogTerm = 0, 0
	} else {
		deferrals.Of(run).waive(time.Now()) // The vote that follows a pre-vote must claim the same log.
	}
}

// regularCanLead reports whether a replica other than but could lead a shard, and is on a healthy host that is not a
// standby.
func regularCanLead(roster *fleetview.Roster, standings *quarantine.Table, shard uint64, but queue.ReplicaID) bool {
	p, _ := roster.Placement(shard)
	return slices.ContainsFunc(p.Replicas, func(r catalog.Replica) bool {
		c := roster.Condition(r.HostID)
		return r.ID != but && fleetview.IsFullVoter(r) && !roster.Catalog().Standby(r.HostID) && c.Up() && !c.Sick() &&
			!standings.Withholds(shard, r.ID)
	})
}

// GiveCatalogBack transfers the catalog's leadership from a standby to another host, until ctx ends. Each failure
// doubles the pause, because each attempt delays the catalog's changes.
func (t *LeaderTransfer) GiveCatalogBack(ctx context.Context) {
	const longestPause = 30 * time.Second
	for pause := t.Silence; ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		run, to := t.catalogSuccessor()
		if to == 0 {
			pause = t.Silence
		} else if err := t.PauseAndTransfer(ctx, run, to, 1); err != nil {
			pause = min(2*pause, longestPause)
			t.Log.Info("the catalog's leadership is not handed over: this standby leads on", zap.Error(err))
		} else {
			t.Log.Info("this standby has given the leadership back", event.Is("leader-moved"),
				zap.Uint64("shard", run.Shard), zap.Uint64("to", uint64(to)))
		}
	}
}

// catalogSuccessor returns the replica that should take the catalog's leadership from this standby; 0 if there is none.
func (t *LeaderTransfer) catalogSuccessor() (*engine.Replica, queue.ReplicaID) {
	run, ok := t.engine.Replica(catalog.ShardID)
	if !ok || !t.roster.Catalog().Standby(t.HostID) {
		return nil, 0
	}
	if leader, _ := t.engine.OwnLeader(run.Shard); leader != run.ID {
		return nil, 0
	}
	p, _ := t.roster.Placement(run.Shard)
	if r, ok := p.Replica(t.Successor(run)); ok && t.preferred(run.Shard, r) {
		return run, r.ID
	}
	return nil, 0
}

// preferred reports whether a follower goes before a standby as the next leader: its host is healthy and not a standby,
// and it can catch up during a transfer.
func (t *LeaderTransfer) preferred(shard uint64, r catalog.Replica) bool {
	return !t.roster.Catalog().Standby(r.HostID) && !t.roster.Condition(r.HostID).Sick() &&
		!t.engine.Sender().FarBehind(shard, uint64(r.ID))
}
