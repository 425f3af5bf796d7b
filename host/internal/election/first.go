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

// firstElectionTries is when the replica of a new shard that is to lead it begins the first election, after its start. The others start at
// about the same time. What is too early for them is lost, and the election timeout decides, as ever; what is too early for the replica
// itself, which must have applied the bootstrap entries, is not done, and tried again.
var firstElectionTries = []time.Duration{50 * time.Millisecond, 150 * time.Millisecond}

// firstLeader is the replica that begins a new shard's first election: the first of turns.
func firstLeader(turns []catalog.Replica) (first queue.ReplicaID, other queue.ReplicaID) {
	if len(turns) == 0 {
		return 0, 0
	}
	return turns[0].ID, turns[1%len(turns)].ID // A replica that is alone hands over to itself.
}

// FirstElection starts the first election of each new shard, so that a new queue need not wait for an election timeout.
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

// Begin begins the first election of a shard that this host has just made its replica of, if it is the one to lead: a new queue
// need not wait for an election timeout. By the message of a handover, as for a leader that has ended (DESIGN.md#new-shards); it counts only in
// the term before the first election. Without byTurn the replica that a call has woken begins (waking.go).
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
				return // nothing is published where the clock is refused
			}
			campaign(f.engine, candidate{shard: p.Shard, run: run, oldLeader: other}, engine.BootstrapTerm)
		}
	})
}
