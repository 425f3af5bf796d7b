package election

import (
	"cmp"
	"slices"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/quarantine"
	"github.com/tierq/tierq/queue"
)

// candidate is this host's replica of a shard whose leader is lost.
type candidate struct {
	shard     uint64
	run       *engine.Replica
	oldLeader queue.ReplicaID
	term      uint64
	// rank is this replica's place in the order of campaigns, from 0. The field ranks is the number of replicas that
	// may lead.
	rank  int
	ranks int

	standings quarantine.Shard
}

// setRank sets this replica's place in the order of campaigns. Only the replicas on the given hosts, which agree that
// the leader is lost, take part. The order differs from shard to shard, so that one host does not get all leaders. It
// returns false if those hosts have no quorum, or this host's replica may not lead.
func (c *candidate) setRank(p catalog.Placement, agree map[uint64]bool) bool {
	voters, with := 0, 0
	var may []queue.ReplicaID
	for _, r := range p.Replicas {
		if !r.Votes() {
			continue
		}
		voters++
		if !agree[r.HostID] || r.ID == c.oldLeader {
			continue
		}
		with++
		if r.Birth != catalog.BirthWitness && !c.standings.Of(r.ID).Quarantined {
			may = append(may, r.ID)
		}
	}
	slices.Sort(may)
	own := slices.Index(may, c.run.ID)
	if own < 0 || with <= voters/2 {
		return false
	}
	c.ranks = len(may)
	c.rank = (own + int(c.shard%uint64(c.ranks))) % c.ranks
	return true
}

// attempt is one campaign of a candidate, at a time after the crash was found.
type attempt struct {
	at time.Duration
	candidate
}

// planElections returns the campaigns of this host's replicas, sorted by time. random returns a number in [0, 1).
func planElections(shards []candidate, random func() float64) []attempt {
	var out []attempt
	for i, s := range shards {
		late := time.Duration(i/electionsAtOnce) * firstAttempt
		for round := range electionRounds {
			turn := time.Duration(round*s.ranks + s.rank)
			at := firstAttempt + late + turn*attemptGap + time.Duration(random()*float64(attemptGap)/jitterDivisor)
			if turn == 0 {
				at = firstAttempt + late
			}
			out = append(out, attempt{at, s})
		}
	}
	slices.SortStableFunc(out, func(a, b attempt) int { return cmp.Compare(a.at, b.at) })
	return out
}

// GoesFirst reports whether this host's replica may campaign at once, after its leader has fallen silent. It returns
// false if another replica has the first turn. The set alive has the hosts whose votes can be expected.
func GoesFirst(
	p catalog.Placement, run *engine.Replica, oldLeader queue.ReplicaID, standings quarantine.Shard,
	alive map[uint64]bool,
) bool {
	c := candidate{shard: run.Shard, run: run, oldLeader: oldLeader, standings: standings}
	return !c.setRank(p, alive) || c.rank == 0
}
