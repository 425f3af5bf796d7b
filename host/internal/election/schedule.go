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

	// defers says that this replica is on a standby, and that a replica on another kind of host may lead.
	defers bool

	standings quarantine.Shard
	// standby reports whether a host is a standby. If it is nil, none is.
	standby func(hostID uint64) bool
}

// setRank sets this replica's place in the order of campaigns. Only the replicas on the given hosts, which agree that
// the leader is lost, take part. The order differs from shard to shard, so that one host does not get all leaders.
// Standbys come last. It returns false if those hosts have no quorum, or this host's replica may not lead.
func (c *candidate) setRank(p catalog.Placement, agree map[uint64]bool) bool {
	voters, with := 0, 0
	var regular, standbys []queue.ReplicaID
	for _, r := range p.Replicas {
		if !r.Votes() {
			continue
		}
		voters++
		if !agree[r.HostID] || r.ID == c.oldLeader {
			continue
		}
		with++
		switch {
		case r.Birth == catalog.BirthWitness || c.standings.Of(r.ID).Quarantined:
		case c.standby != nil && c.standby(r.HostID):
			standbys = append(standbys, r.ID)
		default:
			regular = append(regular, r.ID)
		}
	}
	own := slices.Index(slices.Concat(regular, standbys), c.run.ID)
	if own < 0 || with <= voters/2 {
		return false
	}
	c.ranks, c.rank = len(regular)+len(standbys), own
	first := cmp.Or(len(regular), len(standbys))
	if c.defers = own >= first; !c.defers {
		c.rank = (own + int(c.shard%uint64(first))) % first
	}
	return true
}

// attempt is one campaign of a candidate, at a time after the crash was found.
type attempt struct {
	at time.Duration
	candidate
}

// planElections returns the campaigns of this host's replicas, sorted by time. random returns a number in [0, 1).
//
// A standby that defers gets no campaign, because its messages are late and would disturb an election that is under
// way. It still campaigns if its log proves the longest (longerlog.go), or after an election timeout.
func planElections(shards []candidate, random func() float64) []attempt {
	var out []attempt
	for i, s := range shards {
		if s.defers {
			continue
		}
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
	alive map[uint64]bool, standby func(hostID uint64) bool,
) bool {
	c := candidate{shard: run.Shard, run: run, oldLeader: oldLeader, standings: standings, standby: standby}
	return !c.setRank(p, alive) || c.rank == 0
}
