package catalog

import (
	"cmp"
	"slices"
)

// Rebalance is RebalanceBy for a fleet in which the hosts that are alive have room for everything.
func (v *View) Rebalance(alive func(hostID uint64) bool) []Planned {
	return v.RebalanceBy(Health{Takes: alive, Sound: func(_ uint64, r Replica) bool { return alive(r.HostID) }})
}

// RebalanceBy plans the moves of `tierq rebalance`, at most one for each shard:
//
//  1. A host that is filling up gives its largest replicas away, until it has headroom again.
//  2. A partition without a replica on a standby gets one.
//  3. Replicas go from the hosts with the most to the hosts with the fewest, until these differ by at most one.
//
// No move makes a host fill up, and the catalog itself is not moved.
func (v *View) RebalanceBy(h Health) []Planned {
	b := v.balancer(h)
	for _, host := range b.hosts {
		b.relieve(host)
	}
	b.fillStandbys()
	b.even(HostFull)
	b.even(HostWitness)
	return b.plan
}

// MayRelieve says whether RebalanceBy would move something off a host because that host is filling up.
func (v *View) MayRelieve(hostID uint64, h Health) bool {
	b := v.balancer(h)
	return slices.ContainsFunc(b.shards[hostID], func(shard uint64) bool {
		return b.frees(shard, hostID) && b.moveAnywhere(shard, hostID)
	})
}

// balancer makes one plan of RebalanceBy.
type balancer struct {
	*placer
	// shards has the queues' shards that have a replica on a host, ascending, by host.
	shards map[uint64][]uint64
	// moved has the shards with a move, planned or under way.
	moved map[uint64]bool
	plan  []Planned
}

func (v *View) balancer(h Health) *balancer {
	b := &balancer{placer: v.placer(h), shards: map[uint64][]uint64{}, moved: map[uint64]bool{}}
	for shard := range v.d.moves {
		b.moved[shard] = true
	}
	for shard, p := range v.d.placements.from(FirstQueueShard) {
		for _, r := range p.Replicas {
			if !p.Deleted && r.State == ReplicaStarted && v.d.hostStates[r.HostID] == HostActive {
				b.shards[r.HostID] = append(b.shards[r.HostID], shard)
			}
		}
	}
	return b
}

// leaving returns the vacancy that a host's replica would leave; false if the replica must stay.
func (b *balancer) leaving(shard, hostID uint64) (vacancy, bool) {
	p := b.d.placements.at(shard)
	r, _ := p.OnHost(hostID)
	sound := func(r Replica) bool { return b.health.sound(shard, r) }
	// The shards of a single host stay together until they are replicated.
	if voters, _ := p.Voters(); voters < 3 || b.moved[shard] || !r.Votes() || !sound(r) || !p.Majority(sound) {
		return vacancy{}, false
	}
	return b.vacancy(p, roleOf(r.Birth), r.ID), true
}

// accepts says whether a replica may go to a host although it could stay where it is.
func (b *balancer) accepts(s vacancy, from uint64, to rating) bool {
	wasWrongKind := s.role == HostFull && b.d.standby(from) != b.needsStandby(s)
	return to.obstacle == noObstacle && !to.fillsUp && (!to.wrongKind || wasWrongKind)
}

func (b *balancer) move(s vacancy, from, to uint64) {
	b.count(s, from, to)
	b.moved[s.Shard] = true
	b.plan = append(b.plan, Planned{Shard: s.Shard, From: s.leaves, FromHost: from, ToHost: to, Why: "balance"})
}

// moveAnywhere plans to move a host's replica to the best host, if there is one.
func (b *balancer) moveAnywhere(shard, from uint64) bool {
	s, ok := b.leaving(shard, from)
	if !ok {
		return false
	}
	for _, to := range b.ranked(s, noObstacle) {
		if b.accepts(s, from, to.rating) {
			b.move(s, from, to.ID)
			return true
		}
	}
	return false
}

// frees says whether it helps to take a replica off a host that is filling up. An empty replica frees no space, but its
// partition takes publishes again if the host's disk is nearly full already.
func (b *balancer) frees(shard, hostID uint64) bool {
	return b.health.size(shard, HostFull) > 0 || !b.health.fits(shard, hostID)
}

// relieve plans the moves off a host that is filling up.
func (b *balancer) relieve(h Host) {
	headroom := b.health.headroom(h.ID)
	if h.Role != HostFull || headroom >= 0 {
		return
	}
	sizes := map[uint64]int64{}
	for _, shard := range b.shards[h.ID] {
		sizes[shard] = b.health.size(shard, HostFull)
		p := b.d.placements.at(shard)
		if r, _ := p.OnHost(h.ID); b.d.moves[shard].From == r.ID && !b.d.moves[shard].Undo {
			headroom += sizes[shard]
		}
	}
	largestFirst := func(a, b uint64) int { return cmp.Compare(sizes[b], sizes[a]) }
	for _, shard := range slices.SortedStableFunc(slices.Values(b.shards[h.ID]), largestFirst) {
		if headroom < 0 && b.frees(shard, h.ID) && b.moveAnywhere(shard, h.ID) {
			headroom += sizes[shard]
		}
	}
}

// fillStandbys gives each partition that should have a replica on a standby one, in place of the replica whose host has
// the most.
func (b *balancer) fillStandbys() {
	if len(b.d.standbys) == 0 {
		return
	}
	for shard, p := range b.d.placements.from(FirstQueueShard) {
		if p.Deleted || incomplete(p) || !b.needsStandby(b.vacancy(p, HostFull, 0)) {
			continue
		}
		seats := p.Seats()
		slices.SortStableFunc(seats, func(x, y Replica) int { return b.load[y.HostID] - b.load[x.HostID] })
		for _, r := range seats {
			s, ok := b.leaving(shard, r.HostID)
			if !ok || s.role != HostFull {
				continue
			}
			if to, found := b.best(s, noObstacle); found && !to.wrongKind && !to.fillsUp {
				b.move(s, r.HostID, to.ID)
			}
		}
	}
}

// even evens out the numbers of replicas among the hosts of a role.
func (b *balancer) even(role HostRole) {
	hosts := slices.DeleteFunc(slices.Clone(b.hosts), func(h Host) bool { return h.Role != role })
	tried := map[[2]uint64]int{}
	for b.evenOnce(hosts, tried) {
	}
}

// evenOnce plans one move from a host to a host with at least two replicas fewer, if it finds one. tried says how many
// of the first host's shards have been tried for a pair of hosts.
func (b *balancer) evenOnce(hosts []Host, tried map[[2]uint64]int) bool {
	slices.SortFunc(hosts, func(x, y Host) int { return cmp.Or(b.load[x.ID]-b.load[y.ID], cmp.Compare(x.ID, y.ID)) })
	for _, from := range slices.Backward(hosts) {
		for _, to := range hosts {
			if b.load[from.ID]-b.load[to.ID] < 2 {
				break
			}
			if !b.health.Takes(to.ID) {
				continue
			}
			for pair, shards := [2]uint64{from.ID, to.ID}, b.shards[from.ID]; tried[pair] < len(shards); tried[pair]++ {
				s, ok := b.leaving(shards[tried[pair]], from.ID)
				if ok && !incomplete(s.Placement) && b.accepts(s, from.ID, b.rate(s, to)) {
					b.move(s, from.ID, to.ID)
					return true
				}
			}
		}
	}
	return false
}

// incomplete says whether a replica of a shard is lost or has not started: such a shard is not moved for balance.
func incomplete(p Placement) bool {
	return slices.ContainsFunc(p.Replicas, func(r Replica) bool {
		return r.State == ReplicaLost || r.State == ReplicaPlanned || r.State == ReplicaStarted && !r.Votes()
	})
}
