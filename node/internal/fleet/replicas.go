package fleet

import (
	"slices"
	"strconv"
	"strings"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/node/internal/address"
	"github.com/tierq/tierq/node/internal/assign"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// Placement returns where a shard's replicas live; it has none if the catalog does not know the shard.
func (m *Member) Placement(shard uint64) catalog.Placement {
	p, _ := m.View().Placement(shard)
	return p
}

// Turns returns a shard's replicas that may lead, beginning with the replica whose turn it is.
func (m *Member) Turns(shard uint64, mayLead func(catalog.Replica) bool) []catalog.Replica {
	return m.View().Turns(shard, mayLead)
}

// Options are a shard's options as the catalog has them; false when its queue is gone.
func (m *Member) Options(shard uint64) (queue.QueueOptions, bool) {
	return m.raft.Catalog().OptionsOf(shard)
}

// FullReplicas lists a shard's planned and started full replicas with their hosts, by replica id.
func (m *Member) FullReplicas(shard uint64) []partition.Replica {
	var out []partition.Replica
	for _, r := range m.Placement(shard).Replicas {
		if r.Birth != catalog.BirthWitness && (r.State == catalog.ReplicaPlanned || r.State == catalog.ReplicaStarted) {
			out = append(out, partition.Replica{Replica: r.ID, Host: r.HostID})
		}
	}
	return out
}

// Holds says whether this host has, or will have, a full replica of a shard.
func (m *Member) Holds(shard uint64) bool {
	return slices.ContainsFunc(m.FullReplicas(shard), func(r partition.Replica) bool { return r.Host == m.id })
}

// complete says whether the witnesses of a shard have been added to its members, or will be at its birth.
func (m *Member) complete(shard uint64) bool {
	return m.unborn(shard) || !slices.ContainsFunc(m.Placement(shard).Replicas, func(r catalog.Replica) bool {
		return r.Birth == catalog.BirthWitness && !r.Member && r.State < catalog.ReplicaLost
	})
}

// SilentHosts are those of a shard's hosts that are stalled or not heard, with or without witnesses.
func (m *Member) SilentHosts(shard uint64, witnesses bool) string {
	var silent []string
	for _, r := range m.Placement(shard).Replicas {
		if r.State <= catalog.ReplicaStarted && (witnesses || r.Birth != catalog.BirthWitness) && !m.Works(r.HostID) {
			silent = append(silent, strconv.FormatUint(r.HostID, 10))
		}
	}
	return strings.Join(silent, ", ")
}

// Follows says whether a host works, and Raft links it with a shard's leader.
func (m *Member) Follows(id, shard uint64) bool { return m.Alive(id) && m.raft.Follows(id, shard) }

// Fitness says how well a host's replica of a shard can lead or be a home.
func (m *Member) Fitness(id, shard uint64) assign.Fitness {
	c := m.raft.Condition(id)
	if _, refused, _ := m.ClockOf(id); refused || m.Withholds(id, shard) || !m.Follows(id, shard) {
		return assign.Lost
	}
	_, leader, _, _ := m.raft.Leader(shard)
	switch {
	case !m.runs(id, shard, c):
		return assign.Missing
	case c.Sick() || m.raft.SlowLink(id, leader) && !m.raft.Condition(leader).Sick():
		return assign.Sick
	case c.Recovering:
		return assign.Recovering
	}
	return assign.Fit
}

// runs says whether a host has its replica of a shard, running or cold. A host that is heard and does not answer does
// not count: it does not hear this host, so it would know nothing of what it is given to do.
func (m *Member) runs(id, shard uint64, c host.Condition) bool {
	if id == m.id {
		_, ok := m.raft.SelfReplica(shard)
		return ok || m.raft.Cold().Is(shard)
	}
	_, ok := m.raft.Peers().Reported(id, shard)
	return ok && c.Answers || m.Uptime() < startGrace
}

// Serves says whether a host's replica of a shard can serve, however slowly.
func (m *Member) Serves(id, shard uint64) bool { return m.Fitness(id, shard).Serves() }

// Settled says whether a replica votes, stays and may serve: only such a one is given homes and leadership.
func (m *Member) Settled(shard uint64, id queue.ReplicaID) bool {
	p := m.Placement(shard)
	r, ok := p.Replica(id)
	return ok && r.Votes() && m.raft.Stays(shard, id) && !m.Withholds(r.HostID, shard)
}

// ReplicaOn finds the full replica of a shard on a host.
func (m *Member) ReplicaOn(shard, host uint64) (queue.ReplicaID, error) {
	if err := m.refuseWithheld(host, shard); err != nil {
		return 0, err
	}
	for _, r := range m.FullReplicas(shard) {
		if r.Host == host && !m.Settled(shard, r.Replica) {
			return 0, code.New(code.InvalidArgument, "the replica of host %d is being added or removed: `tierq host "+
				"list --moves` shows its move", host)
		}
		if r.Host == host {
			return r.Replica, m.refuseStandby(host, shard)
		}
	}
	if _, ok := m.View().Host(host); !ok {
		return 0, code.New(code.UnknownHost, "host %d is not in the fleet", host)
	}
	q, _ := m.View().QueueOfShard(shard)
	return 0, code.New(code.InvalidArgument, "host %d holds no full replica of the queue: %s lists those that do",
		host, advice.In(q.Tenant, "tierq queue describe %s", q.Name))
}

// Behind names hosts that keep a shard from a format level; 0 for none.
// older is a full host that has reported an older version. Any full host counts, because a
// replica may move there. unheard is a host with a full replica of the shard that has not reported to this process,
// and whose version the catalog does not prove.
func (m *Member) Behind(shard uint64, need uint32) (older, unheard uint64) {
	v := m.raft.Catalog()
	p, _ := v.Placement(shard)
	// One version brought each pair of levels, and no earlier version can read such a catalog.
	proven := need <= queue.LevelCollect && v.Reached(catalog.LevelForget) ||
		need <= queue.LevelKeep && v.Reached(catalog.LevelKeep) ||
		need <= queue.LevelEnds && v.Reached(catalog.LevelMessageMoves)
	for _, h := range v.Hosts() {
		if h.ID == m.id || h.Role != catalog.HostFull {
			continue
		}
		holds := slices.ContainsFunc(p.Replicas, func(r catalog.Replica) bool {
			return r.HostID == h.ID && r.Birth != catalog.BirthWitness && r.State < catalog.ReplicaLost
		})
		switch level, reported := m.raft.Peers().FormatLevel(h.ID); {
		case level >= need:
		case reported && (holds || v.HostState(h.ID) == catalog.HostActive):
			older = h.ID
		case !reported && !proven && (holds || m.Uptime() < startGrace):
			unheard = h.ID
		}
	}
	return older, unheard
}

// Withholds says whether a host's replica of a shard must serve nothing.
func (m *Member) Withholds(host, shard uint64) bool { return m.raft.Withheld(shard, host) }

// HandsOn says whether such a host also knows so, and gives up its lead and its homes.
// A host of an older version leads on during a dispute.
func (m *Member) HandsOn(host, shard uint64) bool {
	return m.Withholds(host, shard) && !m.raft.Peers().IgnoresStandings(host)
}

// refuseWithheld refuses to give a home or the lead to a withheld replica.
func (m *Member) refuseWithheld(host, shard uint64) error {
	if !m.Withholds(host, shard) {
		return nil
	}
	return code.New(code.InvalidArgument, "the replica of host %d is quarantined, in a dispute or not proven yet, "+
		"and serves nothing: choose another host, and run `tierq doctor`", host)
}

// ServingReader returns the state of this host's replica, unless the replica is withheld.
func (m *Member) ServingReader(shard uint64) (queue.Reader, bool) {
	r, ok := m.raft.Reader(shard)
	return r, ok && !m.Withholds(m.id, shard)
}

// haltedRetry is when a caller should ask a partition again that has no sound replica, in milliseconds.
const haltedRetry = 500

// Divergent is the answer for a shard that is halted, or whose replica on this host is withheld.
func (m *Member) Divergent(shard uint64) *code.Error {
	v := m.View()
	p, _ := v.Placement(shard)
	q, name := PartitionName(v, shard)
	to, ok := v.Host(m.servingHost(shard))
	if !ok || m.raft.Halted(shard) {
		e := code.New(code.Divergent, "partition %s is stopped: a replica is quarantined, and no sound one can serve: "+
			"start a sound replica's host, or accept the least wrong replica with %s",
			name, advice.In(q.Tenant, "tierq shard release %s --host HOST", name))
		e.RetryAfterMs = haltedRetry
		return e
	}
	why := "may differ from the one that serves"
	own, _ := p.OnHost(m.id)
	if s := m.raft.Standing(shard, own.ID); s.Quarantined {
		why = "is quarantined"
	} else if s.Unproven {
		why = "has caught up or was repaired, and waits for its proof"
	}
	e := code.New(code.Divergent, "the replica of %s on host %d %s: go to host %d%s",
		name, m.id, why, to.ID, address.At(to.ClientAddr))
	told := address.Told(to.ClientAddr)
	e.LeaderHost, e.LeaderAPI, e.HomeHost, e.HomeAPI = to.ID, told, to.ID, told
	return e
}
