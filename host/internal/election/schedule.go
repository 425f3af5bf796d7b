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

// candidate is a shard whose leader has ended.
type candidate struct {
	shard     uint64
	run       *engine.Replica
	oldLeader queue.ReplicaID
	term      uint64
	rank      int // of this host's replica among those that may lead
	ranks     int

	standings quarantine.Shard
}

// setRank finds the rank of this host's replica: which goes first differs from shard to shard, so that one host does not get all of them. It
// returns false if there is no quorum, or the replica may not lead.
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

// attempt is one attempt at an election.
type attempt struct {
	at time.Duration
	candidate
}

// planElections says when this host's replica of each shard tries.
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
// false if another replica has the first turn. alive are the hosts whose votes can be expected.
func GoesFirst(
	p catalog.Placement, run *engine.Replica, oldLeader queue.ReplicaID, standings quarantine.Shard, alive map[uint64]bool,
) bool {
	c := candidate{shard: run.Shard, run: run, oldLeader: oldLeader, standings: standings}
	return !c.setRank(p, alive) || c.rank == 0
}
