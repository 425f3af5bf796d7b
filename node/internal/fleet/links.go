package fleet

import (
	"context"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/queue/code"
)

// Linked says whether two hosts work, and reach each other's port.
func (m *Member) Linked(a, b uint64, port host.Port) bool {
	return m.Works(a) && m.Works(b) && m.raft.Linked(a, b, port)
}

// BehindPeerCut says whether another host works, but a cut peer link keeps this host from knowing which replicas it
// runs.
func (m *Member) BehindPeerCut(id uint64) bool {
	state := m.raft.HostState(id)
	return state != host.Gone && state != host.Stalled && !m.raft.Linked(m.id, id, host.PeerPort)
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

// detour returns where the calls for a shard go if this host's replica cannot serve them; nil if it can.
func (m *Member) detour(shard uint64) error {
	leader, ok := m.raft.Detour(shard)
	if !ok {
		return nil
	}
	why := "a link between this host and the partition's leader is cut"
	if !m.Works(m.id) {
		why = "this host is stalled"
	}
	return m.Elsewhere(leader, &code.Error{Code: code.NotReplica, Effect: code.EffectNone,
		Text: why + ": go to the leader's host"})
}

// Unconfirmed returns nil if this host's running replica of a shard is in contact with a quorum, as far as that can be
// told without a read. Otherwise the fleet may have chosen other homes, and the result is the refusal of a receive.
func (m *Member) Unconfirmed(shard uint64) error {
	if err := m.detour(shard); err != nil {
		return err
	}
	if m.raft.Clock().Skewed() {
		if _, err := m.raft.Stamp(shard); err != nil {
			return err
		}
	}
	leader, ok := m.raft.OwnLeader(shard)
	if !ok || !m.Linked(m.id, leader, host.RaftPort) || !m.hasQuorum(shard, leader) {
		return noQuorum()
	}
	return nil
}

func noQuorum() error {
	return &code.Error{Code: code.NoLeader, Effect: code.EffectNone, RetryAfterMs: 200,
		Text: "this host reaches no leader of the partition, so it may not know the group's home: " +
			"repeat after a pause, at any host"}
}

// viewToList is the catalog as it is now, or as this host last saw it if this host is cut off. Unlike FreshView, it
// waits for a catalog that is only slow.
func (m *Member) viewToList(ctx context.Context) (*catalog.View, error) {
	if m.CutOff(catalog.ShardID) {
		return m.raft.Catalog(), nil
	}
	return m.raft.ReadCatalog(ctx)
}
