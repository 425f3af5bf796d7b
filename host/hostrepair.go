package host

import (
	"context"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/storage"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/store"
)

// The methods of RaftHost that concern wrong, damaged and lagging replicas, and the moves that replace a replica.

// Standing returns the standing of any host's replica, as that host last reported. It takes no lock.
func (h *RaftHost) Standing(shard uint64, replica queue.ReplicaID) Standing {
	s := h.standings.Of(shard).Of(replica)
	return Standing{
		Quarantined: s.Quarantined, Heal: s.Heal, Disputed: s.Disputed, Unproven: s.Unproven,
		Serving: queue.ReplicaID(s.Serving), Index: s.Index, Reason: storage.CleanReason(s.Reason),
	}
}

// Withheld says whether a host's full replica must serve nothing: the replica is quarantined, awaits its proof, or
// another replica serves the shard during a dispute. The answer for this host agrees with Config.OnWithheld.
func (h *RaftHost) Withheld(shard, hostID uint64) bool {
	return h.standings.Withheld(shard, hostID)
}

// ServingSide returns the only replica that serves a disputed shard now; 0 if no running replica is disputed.
func (h *RaftHost) ServingSide(shard uint64) queue.ReplicaID {
	return h.standings.ServingSide(shard)
}

// Halted says whether a quarantine stops a whole shard: no sound full replica runs, or none can catch up without the
// state of a quarantined leader.
func (h *RaftHost) Halted(shard uint64) bool { return h.standings.Halted(shard) }

// Quarantine isolates this host's replica of a shard: the replica serves nothing once the call returns. With heal the
// replica is healed in place, or else rebuilt. A repeat can only turn heal on. A quarantine replaces a dispute.
//
// The only error is NOT_REPLICA. If the mark cannot be written, the quarantine holds and the host tries again.
func (h *RaftHost) Quarantine(shard uint64, replica queue.ReplicaID, index uint64, reason string, heal bool) error {
	return h.isolation.Quarantine(shard, replica, index, reason, heal)
}

// Dispute marks this host's replica as one side of an undecided difference. The shard is then served by one replica:
// serving, while that replica can. A quarantine, or a dispute of a later index, stays. The mark is written as by
// Quarantine.
func (h *RaftHost) Dispute(shard uint64, replica queue.ReplicaID, index uint64, serving queue.ReplicaID) error {
	return h.isolation.Dispute(shard, replica, index, serving)
}

// EndDispute removes the dispute mark of this host's replica, if there is one. After an error the dispute stays.
func (h *RaftHost) EndDispute(shard uint64) error {
	return h.isolation.EndDispute(shard)
}

// Release lifts the quarantine of this host's replica, or waives its proof: the replica serves its state as it is. A
// rebuild that has begun goes on. After an error the standing stays.
func (h *RaftHost) Release(shard uint64) error {
	return h.isolation.Release(shard)
}

// Proven tells that this host's replica has agreed with another replica at index. After an error an unproven replica
// stays unproven.
func (h *RaftHost) Proven(shard uint64, replica queue.ReplicaID, index uint64) error {
	return h.isolation.Proven(shard, replica, index)
}

// Unproven returns the fleet's unproven replicas, by shard.
func (h *RaftHost) Unproven() (out []peer.StandingReport) { return h.standings.Unproven() }

// SaveEvidence stores up to 32 MiB about this host's replica, and replaces the replica's earlier evidence. Evidence
// outlives the replica, and goes with its queue or when newer evidence needs the room. More than 1 MiB is refused with
// STORAGE_HIGH_WATERMARK if the disk would be nearly full afterwards.
func (h *RaftHost) SaveEvidence(shard uint64, replica queue.ReplicaID, data []byte) error {
	return h.isolation.SaveEvidence(shard, replica, data)
}

// Evidence returns the newest evidence that this host has of a shard, or nil.
func (h *RaftHost) Evidence(shard uint64) ([]byte, error) { return h.storage.Verdicts.Evidence(shard) }

// ReadFailed takes the error of a read of this host's replica, or nil. A damaged replica runs on, and leaves when
// another replica can lead.
func (h *RaftHost) ReadFailed(shard uint64, err error) {
	h.failures.ReadFailed(shard, err)
}

// Damaged returns this host's replicas whose state is damaged, by shard.
func (h *RaftHost) Damaged() []peer.DamagedReplica { return h.failures.Damaged() }

// IsSource says whether this host's replica of a shard may give its records to another replica now.
func (h *RaftHost) IsSource(shard uint64) bool {
	_, runs := h.Reader(shard)
	return runs && !h.Withheld(shard, h.cfg.HostID) && !h.failures.IsDamaged(shard)
}

// Listing returns the state of this host's full replica of a shard, the state's applied index, and the opaque anchor
// with which another replica can switch to that state. The caller closes the snapshot. No quorum is needed.
//
// Listing waits, until ctx ends, for a state with every command up to minIndex. No-ops and config changes are not
// commands, so index lies below minIndex if only such entries lie between.
func (h *RaftHost) Listing(
	ctx context.Context, shard, minIndex uint64,
) (s *store.Snapshot, index uint64, anchor []byte, err error) {
	return h.catchUp.Listing(ctx, shard, minIndex)
}

// Fetches returns the fleet's replicas that catch up beside Raft, as their hosts last reported, by shard and host.
func (h *RaftHost) Fetches() (all []peer.FetchReport) {
	return h.catchUp.Fetches()
}

// CatchUpStats returns the present numbers.
func (h *RaftHost) CatchUpStats() CatchUpStats {
	return h.catchUp.Stats()
}

// Planned returns the moves that are due and not under way, the most urgent first: the catalog's own, then those of
// wrong or damaged replicas, of replicas that must leave their hosts, and of shards that lack their layout. Of
// many shards with one need, the list has those that run, and then some of the others.
func (h *RaftHost) Planned() []catalog.Planned { return h.planner.Planned() }

// Startable returns the moves of a plan that may begin beside those that are under way in v.
func (h *RaftHost) Startable(v *catalog.View, plan []catalog.Planned) []catalog.Planned {
	return h.planner.Startable(v, plan)
}

// MoveBlocked says why a move under way cannot advance; "" if nothing is known against it.
func (h *RaftHost) MoveBlocked(v *catalog.View, m catalog.Move) string {
	return h.planner.Blocked(v, m)
}

// Rebalancing returns the moves that relieve hosts which are short of space, and that even out the replicas.
func (h *RaftHost) Rebalancing(v *catalog.View) []catalog.Planned { return h.planner.Rebalancing(v) }

// MayRelieve says whether Rebalancing could take replicas off a host that is short of space.
func (h *RaftHost) MayRelieve(v *catalog.View, hostID uint64) bool {
	return h.planner.MayRelieve(v, hostID)
}

// Vet returns a planned move unchanged, or blocked with a reason if a quarantine or a dispute forbids the move.
func (h *RaftHost) Vet(m catalog.Planned) catalog.Planned { return h.standings.Vet(m) }

// Stays says whether a replica is not on its way out of its shard, or has to serve on because no other replica may.
func (h *RaftHost) Stays(shard uint64, id queue.ReplicaID) bool {
	return h.standings.Stays(shard, id)
}

// Rebuild begins to make a replica anew on its own host. The error is REPLICA_NEEDED if the other replicas could not go
// on meanwhile.
func (h *RaftHost) Rebuild(ctx context.Context, shard, hostID uint64) error {
	return h.planner.Rebuild(ctx, shard, hostID)
}
