// Package quarantine decides which replica may serve, and which replica may be removed, while a shard has quarantined,
// disputed or unproven replicas. Such a status is called the replica's standing.
//
// The package only decides: it stores nothing, stops no replica, and does not use the Raft engine. DESIGN.md has the
// rules.
package quarantine

import (
	"cmp"
	"slices"
	"sync/atomic"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
)

// Shard has the standings of one shard's replicas, by replica id. A sound replica has none.
type Shard []peer.StandingReport

// Of returns a replica's standing, which is the zero value for a sound replica.
func (all Shard) Of(id queue.ReplicaID) peer.StandingReport {
	for _, s := range all {
		if s.Replica == uint64(id) {
			return s
		}
	}
	return peer.StandingReport{}
}

// AnyQuarantined says whether the shard has a quarantined replica.
func (all Shard) AnyQuarantined() bool {
	return slices.ContainsFunc(all, func(s peer.StandingReport) bool { return s.Quarantined })
}

// isSide says whether a replica is a side of a dispute. The serving side counts before its own mark is heard of.
func (all Shard) isSide(id queue.ReplicaID) bool {
	return !all.Of(id).Quarantined && slices.ContainsFunc(all, func(s peer.StandingReport) bool {
		return s.Disputed && (s.Replica == uint64(id) || s.Serving == uint64(id))
	})
}

// Compare orders standings by shard and replica.
func Compare(a, b peer.StandingReport) int {
	return cmp.Or(cmp.Compare(a.Shard, b.Shard), cmp.Compare(a.Replica, b.Replica))
}

// Local is this host's running replicas.
type Local interface {
	// Applied returns the applied index of this host's full replica, while that replica runs.
	Applied(shard uint64) (index uint64, runs bool)
	// FirstIndex returns the first entry that this host's replica can send.
	FirstIndex(shard uint64) (uint64, error)
	// Withheld returns what this host has last enforced for its replica, while that replica runs.
	Withheld(shard uint64) (withheld, runs bool)
}

// Peers is what the other hosts have reported; see [peer.Peers].
type Peers interface {
	Standings() []peer.StandingReport
	Damaged(hostID uint64) []peer.DamagedReplica
}

// Table has the standings of the whole fleet. Its fields are set before the first call. Safe for concurrent use, and
// takes no lock for a shard without standings.
type Table struct {
	Roster *fleetview.Roster
	Local  Local
	Peers  Peers
	// MaxLag is how many entries a replica may lack and still serve in place of another replica.
	MaxLag uint64
	// OwnDamaged returns this host's damaged replicas.
	OwnDamaged func() []peer.DamagedReplica
	// AwaitsState says whether this host leads a follower whose whole state is held back.
	AwaitsState func(shard uint64, id queue.ReplicaID) bool

	shards atomic.Pointer[map[uint64]Shard] // replaced as a whole
}

// All returns the shards that have standings. The caller must not change the map.
func (t *Table) All() map[uint64]Shard {
	if all := t.shards.Load(); all != nil {
		return *all
	}
	return nil
}

// Of returns a shard's standings; nil for nearly every shard.
func (t *Table) Of(shard uint64) Shard { return t.All()[shard] }

// Doubted says whether a replica of a shard has a standing.
func (t *Table) Doubted(shard uint64) bool { return len(t.Of(shard)) > 0 }

// Gather returns this host's own standings together with those that the other hosts report of the replicas in v.
func (t *Table) Gather(v *catalog.View, own []peer.StandingReport) map[uint64]Shard {
	all := slices.Clone(own)
	for _, s := range t.Peers.Standings() {
		p, _ := v.Placement(s.Shard)
		r, ok := p.Replica(queue.ReplicaID(s.Replica))
		alive, _ := t.Roster.Alive(r.HostID) // A silent host keeps its retired replicas, perhaps for ever.
		out := r.State == catalog.ReplicaRemoved || r.State == catalog.ReplicaRetired && !alive
		if ok && !p.Deleted && !out && r.HostID != t.Roster.Self() {
			all = append(all, s)
		}
	}
	slices.SortFunc(all, Compare)
	shards := map[uint64]Shard{}
	for _, s := range all {
		shards[s.Shard] = append(shards[s.Shard], s)
	}
	return shards
}

// Replace puts a result of Gather in force.
func (t *Table) Replace(shards map[uint64]Shard) { t.shards.Store(&shards) }

// Unproven returns the fleet's unproven replicas, by shard.
func (t *Table) Unproven() (out []peer.StandingReport) {
	for _, all := range t.All() {
		for _, s := range all {
			if s.Unproven {
				out = append(out, s)
			}
		}
	}
	slices.SortFunc(out, Compare)
	return out
}

// Damaged returns the replicas that the hosts of v report as damaged.
func (t *Table) Damaged(v *catalog.View) (out []peer.DamagedReplica) {
	for _, host := range v.Hosts() {
		if host.ID == t.Roster.Self() {
			out = append(out, t.OwnDamaged()...)
		} else {
			out = append(out, t.Peers.Damaged(host.ID)...)
		}
	}
	return out
}
