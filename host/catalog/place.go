package catalog

import (
	"cmp"
	"maps"
	"slices"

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

// place chooses hosts for each partition of a queue: distinct failure domains, hosts that are up first, then the least
// loaded, ties by id. Each partition sees the load of the ones before it. Nothing is changed.
func (s *State) place(q Queue, down downHosts) ([][]Replica, *refusal) {
	load := s.d.loads()
	placed := make([][]Replica, q.Options.Partitions)
	for i := range placed {
		hosts := s.choose(load, down, int(q.Replicas), int(q.Witnesses))
		if hosts == nil {
			return nil, s.noPlacement(q)
		}
		if refused := down.mayElect(hosts); refused != nil {
			return nil, refused
		}
		placed[i] = make([]Replica, len(hosts))
		for n, h := range hosts {
			birth := BirthInitial
			if n >= int(q.Replicas) {
				birth = BirthWitness
			}
			placed[i][n] = Replica{ID: queue.ReplicaID(n + 1), HostID: h.ID, Birth: birth}
			load[h.ID]++
		}
	}
	return placed, nil
}

// loads returns a copy of the hosts' loads, which the caller may change.
func (d *data) loads() map[uint64]int { return maps.Clone(d.load) }

// choose returns full hosts and then witness hosts, all in distinct failure domains, or nil. A witness is chosen first, as there are
// few hosts for it: taking full hosts first could use up its domain. The full hosts come in the order of their ids, turned so
// that the least loaded is first. A second copy counts for more than a witness that is up.
func (s *State) choose(load map[uint64]int, down downHosts, full, witnesses int) (best []Host) {
	if full == 1 {
		return s.singleHost(load)
	}
	if witnesses == 0 {
		return s.distinct(load, down, HostFull, full, nil)
	}
	for _, w := range s.candidates(load, down, HostWitness) {
		hosts := s.distinct(load, down, HostFull, full, map[string]bool{w.failureDomain(): true})
		if hosts != nil && down.among(hosts...) == 0 {
			return append(hosts, w)
		}
		if hosts != nil && (best == nil || down.among(hosts...) < down.among(best[:full]...)) {
			best = append(hosts, w)
		}
	}
	return best
}

// distinct returns the n best hosts of a role in distinct domains outside used, or nil if there are fewer.
func (s *State) distinct(load map[uint64]int, down downHosts, role HostRole, n int, used map[string]bool) []Host {
	used = maps.Clone(used)
	if used == nil {
		used = make(map[string]bool)
	}
	var hosts []Host
	for _, h := range s.candidates(load, down, role) {
		if domain := h.failureDomain(); !used[domain] && len(hosts) < n {
			used[domain] = true
			hosts = append(hosts, h)
		}
	}
	if len(hosts) < n {
		return nil
	}
	return hosts
}

// candidates returns the hosts of a role that can take another replica, best first.
func (s *State) candidates(load map[uint64]int, down downHosts, role HostRole) []Host {
	var hosts []Host
	for _, h := range s.d.hosts {
		if h.Role == role && s.d.hostStates[h.ID] == HostActive && load[h.ID] < s.d.maxLoad() {
			hosts = append(hosts, h)
		}
	}
	slices.SortFunc(hosts, func(a, b Host) int {
		return cmp.Or(down.among(a)-down.among(b), cmp.Compare(load[a.ID], load[b.ID]), cmp.Compare(a.ID, b.ID))
	})
	return hosts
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
