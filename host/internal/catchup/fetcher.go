package catchup

import (
	"context"
	"slices"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue/store"
)

// Fetcher copies a shard's state from other hosts into a stage, without Raft. A stage is an area of the store that
// holds the new data until they replace the replica's state.
type Fetcher interface {
	// Fetch returns soon after ctx ends. After an error the stage keeps what has arrived.
	Fetch(context.Context, FetchOrder) (Fetched, error)
}

// FetchOrder asks for a shard's state at MinIndex or later.
type FetchOrder struct {
	Shard, MinIndex uint64
	// Own is a snapshot of the fetching replica's present state. The caller closes it.
	Own *store.Snapshot
	// Stage gets the fetched data. It may hold anything from earlier tries.
	Stage *store.Stage
	// Heal says that no record of the replica's present state may be trusted. The stage must then hold the whole state.
	Heal bool
	// Sources returns the hosts that may serve now, the leader's host last.
	Sources func() []uint64
	// Room is called with the bytes that are still to be written, before the first write and from time to time. If it
	// returns an error, Fetch fails and wraps that error.
	Room func(bytes uint64) error
	// Progress is called at least once a second while work gets done.
	Progress func(peer.FetchProgress)
}

// Fetched describes a complete and durable stage.
type Fetched struct {
	// Index is the applied index of the fetched state, and Anchor its encoded Raft snapshot metadata. Both come from
	// RaftHost.Listing at the host whose state was copied.
	Index  uint64
	Anchor []byte
	// Whole says that the stage holds the whole state. Otherwise the new state is the replica's present state
	// (FetchOrder.Own), without the key ranges in the field Drop, and with the stage's keys.
	Whole bool
	Drop  []store.Range
}

func hasShard(damaged []peer.DamagedReplica, shard uint64) bool {
	return slices.ContainsFunc(damaged, func(d peer.DamagedReplica) bool { return d.Shard == shard })
}

// sources returns the other hosts that may serve a shard's state, the leader's host last. The second result counts the
// hosts that have a sound replica but cannot serve, because of their version or their kind of log.
func (m *Manager) sources(shard uint64) (hosts []uint64, unable int) {
	p, _ := m.roster.Placement(shard)
	_, leader, _, _ := m.roster.Leader(shard)
	ofLeader, _ := m.peers.CatchUp(leader)
	for _, r := range p.Replicas {
		if r.HostID == m.HostID || r.Birth == catalog.BirthWitness || !m.roster.Runs(shard, r.ID, r.HostID) {
			continue
		}
		told, _ := m.peers.CatchUp(r.HostID)
		report, _ := m.peers.Reported(r.HostID, shard)
		behind := report.Applied == 0 || slices.ContainsFunc(ofLeader.Invitations, func(i peer.Invitation) bool {
			return i.Shard == shard && report.LastIndex+1 < i.First
		})
		switch {
		case behind || m.standings.Withholds(shard, r.ID) || hasShard(m.peers.Damaged(r.HostID), shard):
		case !told.Able:
			unable++
		case r.HostID == leader:
			hosts = append(hosts, r.HostID)
		default:
			hosts = slices.Insert(hosts, 0, r.HostID)
		}
	}
	return hosts, unable
}
