package catalog

import (
	"cmp"
	"math/bits"
	"slices"
)

// Turns returns the replicas that may lead, beginning with the replica whose turn it is. A queue of several partitions
// deals them to its hosts by partition number. Queues of one partition are dealt by shard id.
func (p Placement) Turns(partitions int, mayLead func(Replica) bool) []Replica {
	all := slices.DeleteFunc(slices.Clone(p.Replicas), func(r Replica) bool { return !mayLead(r) })
	slices.SortFunc(all, func(a, b Replica) int { return cmp.Compare(a.HostID, b.HostID) })
	turn := p.Shard
	if partitions > 1 {
		turn = uint64(p.Partition)
	}
	at := turn % uint64(max(len(all), 1))
	return slices.Concat(all[at:], all[:at])
}

// Turns is Placement.Turns for a shard of this catalog. If the fleet has more full hosts than the shard has replicas,
// the shards take turns among different hosts, in a rhythm that a partition number or a shard id would follow. The turn
// then goes to the host with the fewest of the queue's earlier partitions, and ties are scattered. That rule waits for
// LevelForget, because hosts that disagreed would hand the lead back and forth.
//
// Replicas on standby hosts come last, and the turns go round among the others.
func (v *View) Turns(shard uint64, mayLead func(Replica) bool) []Replica {
	if !v.HasStandby() {
		return v.turns(shard, mayLead)
	}
	return append(v.turns(shard, func(r Replica) bool { return mayLead(r) && !v.Standby(r.HostID) }),
		v.turns(shard, func(r Replica) bool { return mayLead(r) && v.Standby(r.HostID) })...)
}

func (v *View) turns(shard uint64, mayLead func(Replica) bool) []Replica {
	p := v.d.placements.at(shard)
	q, _ := v.QueueOfShard(shard)
	shards := v.AllShards(q)
	turns := p.Turns(len(shards), mayLead)
	if len(turns) == 0 || !v.Reached(LevelForget) || v.fullHosts() <= int(q.Replicas) {
		return turns
	}
	dealt := map[uint64]int{}
	leads := func(r Replica) bool { return holdsMessages(r) && !v.Standby(r.HostID) }
	for _, earlier := range shards[:max(slices.Index(shards, shard), 0)] {
		if first := v.d.placements.at(earlier).deal(dealt, leads); len(first) > 0 {
			dealt[first[0].HostID]++
		}
	}
	return p.deal(dealt, mayLead)
}

func holdsMessages(r Replica) bool { return r.Birth != BirthWitness && r.Votes() }

// deal orders the replicas that may lead by how many partitions their hosts were dealt. Multiples of the golden ratio
// break ties, because they spread evenly over every arithmetic series of shard ids.
func (p Placement) deal(dealt map[uint64]int, mayLead func(Replica) bool) []Replica {
	const golden = 0x9e3779b97f4a7c15
	all := Placement{Replicas: p.Replicas}.Turns(1, mayLead)
	at, _ := bits.Mul64(p.Shard*golden, uint64(len(all)))
	all = slices.Concat(all[at:], all[:at])
	slices.SortStableFunc(all, func(a, b Replica) int { return cmp.Compare(dealt[a.HostID], dealt[b.HostID]) })
	return all
}

func (v *View) fullHosts() (n int) {
	for _, h := range v.d.hosts {
		if h.Role == HostFull {
			n++
		}
	}
	return n
}
