package fleet

import (
	"context"
	"slices"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/catalog"
)

// Linked says whether two hosts are alive, and reach each other's port.
func (m *Member) Linked(a, b uint64, port host.Port) bool {
	return m.Alive(a) && m.Alive(b) && !slices.ContainsFunc(m.raft.CutLinks(), func(l host.Link) bool {
		return l.Port == port && (l.From == a && l.To == b || l.From == b && l.To == a)
	})
}

// hasQuorum says whether Raft links a leader's host with a majority of its shard's voters. A leader that sleeps, and
// a follower that cannot win an election, do not notice that it does not.
func (m *Member) hasQuorum(shard, leaderHost uint64) bool {
	voters, linked := 0, 0
	for _, r := range m.Placement(shard).Replicas {
		if r.State == catalog.ReplicaRemoved || r.State == catalog.ReplicaRetired || roleName(r) == "non-voting" {
			continue
		}
		if voters++; m.Linked(leaderHost, r.HostID, host.RaftPort) {
			linked++
		}
	}
	return voters == 0 || linked > voters/2
}

// CutOff says whether this host has a replica of a shard whose read barrier could only run out of time: Raft does not
// link it with the leader, or no majority is left for a leader.
func (m *Member) CutOff(shard uint64) bool {
	if _, here := m.raft.SelfReplica(shard); !here {
		return false
	}
	if _, leader, _, ok := m.raft.Leader(shard); ok && m.hasQuorum(shard, leader) {
		return !m.Linked(m.id, leader, host.RaftPort)
	}
	return !m.hasQuorum(shard, m.id)
}

// viewToList is the catalog as it is now, or as this host last saw it if this host is cut off. Unlike FreshView, it
// waits for a catalog that is only slow.
func (m *Member) viewToList(ctx context.Context) (*catalog.View, error) {
	if m.CutOff(catalog.ShardID) {
		return m.raft.Catalog(), nil
	}
	return m.raft.ReadCatalog(ctx)
}
