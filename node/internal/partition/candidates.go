package partition

import (
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/internal/assign"
	"github.com/tierq/tierq/queue"
)

// candidates describes a partition's full replicas for package assign. It never changes. Safe for concurrent use.
type candidates struct {
	shard  uint64
	self   queue.ReplicaID
	fleet  Fleet
	raft   raft
	reader queue.Reader
	// stops, if not nil, says whether another host has announced its stop.
	stops func(host uint64) bool
	// leaderFor is Options.LeaderFor.
	leaderFor func(shard uint64) queue.ReplicaID
	// expectUntil is set if the replica is new. The others are taken to start until then, as their reports come late.
	expectUntil time.Time
}

// now returns the replicas as they are now.
func (c *candidates) now() assign.Shard {
	_, _, term, _ := c.raft.Leader()
	s := assign.Shard{ID: c.shard, Self: c.self, Term: term}
	for _, f := range c.fleet.FullReplicas(c.shard) {
		r := assign.Replica{
			ID: f.Replica, Fitness: c.fleet.Fitness(f.Host, c.shard), Settled: c.fleet.Settled(c.shard, f.Replica),
		}
		if r.Fitness == assign.Missing && time.Now().Before(c.expectUntil) {
			r.Fitness = assign.Fit
		}
		if c.fleet.View().Standby(f.Host) {
			r.Fitness = min(r.Fitness, assign.Standby)
		}
		if r.ID == c.self {
			r.Applied = c.reader.Meta().Applied
			r.Last, r.Known = r.Applied, true
		} else {
			r.Last, r.Applied, r.Known = c.raft.Voter(r.ID)
			r.Starved = c.raft.Starved(f)
			r.Ends = c.fleet.Ended(f.Host) || c.stops != nil && c.stops(f.Host)
		}
		s.Replicas = append(s.Replicas, r)
	}
	return s
}

// home chooses the home of a group; 0 if no replica serves.
func (c *candidates) home(group string) queue.ReplicaID { return c.now().Home(group) }

// turn is the replica that should lead the partition; 0 if whoever leads may go on. The partitions of a queue share its
// hosts by number. A queue of one partition leaves a host that leads at least two shards more than another one.
func (c *candidates) turn() queue.ReplicaID {
	// The turn changes with each step, and a hand-over fails beside a change of members.
	v := c.fleet.View()
	if _, moves := v.Move(c.shard); moves || v.Needs(c.shard, catalog.NeedLayout) || c.raft.InSync() < 2 {
		return 0
	}
	if c.reader.Meta().Options.Partitions < 2 {
		return c.leaderFor(c.shard)
	}
	s := c.now()
	if turns := c.fleet.Turns(c.shard, func(r catalog.Replica) bool { return s.Of(r.ID).Settled }); len(turns) > 0 {
		return turns[0].ID
	}
	return 0
}
