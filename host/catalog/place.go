package catalog

import (
	"maps"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// checkLayout accepts 3 or 5 replicas, and 2 with one witness. One replica is for a single host; the creation of such a
// queue may be repeated after other hosts have joined.
func (d *data) checkLayout(q Queue) *refusal {
	replicas, witnesses := q.Replicas, q.Witnesses
	_, exists := d.queue(q.Key())
	switch {
	case replicas == 1 && witnesses == 0 && (d.single() || exists && d.reached(LevelSingle)):
		return nil
	case q.Layout().Replicated():
		return nil
	case replicas == 1:
		return refuse(code.InvalidArgument, "replicas: 1 has no second copy of an acknowledged message: use replicas: 3, or replicas: 2 with witnesses: 1")
	}
	return refuse(code.InvalidArgument, "the layout of %d replicas and %d witnesses is not one of: replicas 3 or 5 without witness, replicas 2 with 1 witness", replicas, witnesses)
}

// place chooses hosts for each partition of a queue. Each partition sees the load of the ones before it. Nothing is
// changed.
func (s *State) place(q Queue, avoid avoided) ([][]Replica, *refusal) {
	pl := s.d.newPlacer(s.d.loads(), avoid.health())
	placed := make([][]Replica, q.Options.Partitions)
	for i := range placed {
		shard := s.d.nextShard + uint64(i)
		hosts := pl.hostsFor(shard, q.Layout())
		if hosts == nil {
			return nil, s.noPlacement(q)
		}
		if avoid.mayElect(hosts) != nil && len(avoid.full) > 0 { // A full disk is better than no quorum.
			hosts = s.d.newPlacer(pl.load, avoided{down: avoid.down}.health()).hostsFor(shard, q.Layout())
		}
		if refused := avoid.mayElect(hosts); refused != nil {
			return nil, refused
		}
		placed[i] = make([]Replica, len(hosts))
		for n, h := range hosts {
			birth := BirthInitial
			if n >= int(q.Replicas) {
				birth = BirthWitness
			}
			placed[i][n] = Replica{ID: queue.ReplicaID(n + 1), HostID: h.ID, Birth: birth}
			pl.load[h.ID]++
		}
	}
	return placed, nil
}

// loads returns a copy of the hosts' loads, which the caller may change.
func (d *data) loads() map[uint64]int { return maps.Clone(d.load) }

// hostsFor returns the full hosts and then the witness host of a new partition, or nil. A witness is chosen first, as
// there are few hosts for it: taking full hosts first could use up its domain. A second copy counts for more than a
// witness that is up.
func (pl *placer) hostsFor(shard uint64, l Layout) (best []candidate) {
	s := vacancy{Placement: Placement{Shard: shard}, role: HostFull, fullReplicas: l.Replicas}
	if l.Replicas == 1 {
		return pl.singleHost(s)
	}
	if l.Witnesses == 0 {
		return pl.fullHostsFor(s)
	}
	for _, w := range pl.ranked(vacancy{Placement: s.Placement, role: HostWitness}, lacksRoom) {
		s.Replicas = []Replica{{ID: 1, HostID: w.ID}}
		hosts := pl.fullHostsFor(s)
		if hosts != nil && (best == nil || obstacles(hosts) < obstacles(best[:l.Replicas])) {
			best = append(hosts, w)
		}
		if hosts != nil && obstacles(hosts) == 0 {
			break
		}
	}
	return best
}

// fullHostsFor returns the best hosts for the full replicas of a new partition, or nil if there are too few.
func (pl *placer) fullHostsFor(s vacancy) (hosts []candidate) {
	for range s.fullReplicas {
		best, found := pl.best(s, lacksRoom)
		if !found {
			return nil
		}
		hosts = append(hosts, best)
		s.Replicas = append(s.Replicas, Replica{ID: queue.ReplicaID(len(s.Replicas) + 1), HostID: best.ID})
	}
	return hosts
}

func obstacles(hosts []candidate) (sum int) {
	for _, h := range hosts {
		sum += int(h.obstacle)
	}
	return sum
}

// noPlacement refuses a queue that the fleet's hosts cannot hold.
func (s *State) noPlacement(q Queue) *refusal {
	refused := s.tooFewHosts(q.Replicas, q.Witnesses)
	if s.d.single() && q.Replicas > 1 {
		refused.detail += ": a single server keeps 1 replica: set Replicas to 1, or give `--replicas 1`"
	}
	return refused
}

// tooFewHosts says what the fleet has and the layout needs.
func (s *State) tooFewHosts(replicas, witnesses uint32) *refusal {
	counts := make(map[HostRole]int)
	domains := make(map[string]bool)
	for _, h := range s.d.hosts {
		counts[h.Role]++
		domains[h.failureDomain()] = true
	}
	return refuse(code.NoPlacement,
		"%d replicas and %d witnesses need as many hosts, each in a failure domain of its own: the fleet has %d full and %d witness hosts in %d domains",
		replicas, witnesses, counts[HostFull], counts[HostWitness], len(domains))
}
