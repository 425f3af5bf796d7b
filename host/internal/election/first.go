package election

import (
	"context"
	"slices"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/internal/tracker"
	"github.com/tierq/tierq/queue"
)

// firstElectionTries says when the replica that is to lead a new shard campaigns, counted from that replica's start.
// There are two tries, because the replica ignores a try until it has applied the entries with the shard's initial
// membership. The other replicas start at about the same time. If they are not running yet, the vote requests are lost,
// and the shard elects its leader after an ordinary election timeout.
var firstElectionTries = []time.Duration{50 * time.Millisecond, 150 * time.Millisecond}

// firstLeader returns the replica that campaigns first in a new shard, which is the first in the list turns. The second
// result is the replica in whose name the TimeoutNow is sent.
func firstLeader(turns []catalog.Replica) (first queue.ReplicaID, other queue.ReplicaID) {
	if len(turns) == 0 {
		return 0, 0
	}
	return turns[0].ID, turns[1%len(turns)].ID // A shard's only replica is both.
}

// FirstElection starts the first election of each new shard, so that a new queue need not wait for an election timeout.
//
// The catalog gives each shard an order in which its replicas are to lead (host/catalog/turn.go). The first replica in
// that order whose host is up campaigns.
type FirstElection struct {
	*env.Env
	engine  *engine.Engine
	roster  *fleetview.Roster
	tracker *tracker.Tracker
}

// NewFirstElection returns a FirstElection, which has no state of its own.
func NewFirstElection(e *env.Env, o Options) *FirstElection {
	return &FirstElection{Env: e, engine: o.Engine, roster: o.Roster, tracker: o.Tracker}
}

// Begin is called after the first start of a replica. It tells the tracker to expect reports from the other full
// replicas, and campaigns if this replica is the one to lead. Raft ignores the campaign if the shard has already had an
// election.
//
// If byTurn is false, Begin does not campaign. The caller passes false on a host whose idle shards go cold. On such a
// host, package coldstart starts the campaign, at the replica that it has started for a call.
func (f *FirstElection) Begin(p catalog.Placement, run *engine.Replica, byTurn bool) {
	if p.QueueID == 0 || run.Witness {
		return
	}
	down := f.roster.DownHosts()
	turns := f.roster.Catalog().Turns(p.Shard, func(r catalog.Replica) bool { return r.Birth == catalog.BirthInitial })
	turns = slices.DeleteFunc(turns, func(r catalog.Replica) bool { return slices.Contains(down, r.HostID) })
	if len(turns) > 1 {
		f.tracker.Expect(p.Shard, len(turns)-1)
	}
	first, other := firstLeader(turns)
	if first != run.ID || !byTurn {
		return
	}
	f.Tasks.Go(func(ctx context.Context) {
		began := time.Now()
		for _, at := range firstElectionTries {
			task.Pause(ctx, at-time.Since(began))
			if leader, _ := f.engine.OwnLeader(p.Shard); leader != 0 || ctx.Err() != nil {
				return
			}
			if _, err := f.engine.Clock.Wall(); err != nil {
				return // A host whose clock is refused could accept no publish, so it should not lead.
			}
			campaign(f.engine, candidate{shard: p.Shard, run: run, oldLeader: other}, engine.BootstrapTerm)
		}
	})
}
