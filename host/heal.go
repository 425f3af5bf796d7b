package host

import (
	"maps"
	"slices"

	"github.com/lni/dragonboat/v4"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// needsSound refuses to remove a full replica from a shard with a quarantine, unless another sound replica runs.
func (h *RaftHost) needsSound(shard uint64, id queue.ReplicaID) *code.Error {
	if !h.isolation.of(shard).anyQuarantined() {
		return nil
	}
	p, _ := h.placement(shard)
	gone, ok := p.Replica(id)
	if !ok || gone.Birth == catalog.BirthWitness || !gone.Votes() {
		return nil
	}
	damaged := h.troubles.damagedInFleet(h.Catalog())
	remains := func(r catalog.Replica) bool {
		return r.ID != id && h.runs(shard, r.ID, r.HostID) && !slices.Contains(damaged, replicaKey{Shard: shard, Replica: uint64(r.ID)})
	}
	if slices.ContainsFunc(h.soundReplicas(shard), remains) && !h.Halted(shard) {
		return nil
	}
	return code.New(code.ReplicaNeeded, "shard %d has a quarantined replica, and no sound one could take over from "+
		"host %d: start the sound replicas' hosts, and rebuild the quarantined replica first", shard, gone.HostID)
}

// needsChoice refuses to move one side of a dispute while a rival exists: the new replica would be the leader's copy.
func (h *RaftHost) needsChoice(shard uint64, id queue.ReplicaID) *code.Error {
	all := h.isolation.of(shard)
	if !all.isSide(id) {
		return nil
	}
	p, _ := h.placement(shard)
	if r, _ := p.Replica(id); !r.Votes() {
		return nil
	}
	// A silent host may hold a side whose mark this host has never heard of.
	rival := func(r catalog.Replica) bool {
		return r.ID != id && r.Birth != catalog.BirthWitness && r.Votes() &&
			(all.isSide(r.ID) || !h.runs(shard, r.ID, r.HostID))
	}
	if !slices.ContainsFunc(p.Replicas, rival) {
		return nil
	}
	q, _ := h.Catalog().QueueOfShard(shard)
	return code.New(code.ReplicaNeeded, "the replicas of shard %d differ, and a move would discard one side: "+
		"compare them with %s, and give up one side with %s", shard,
		advice.In(q.Tenant, "tierq shard diff %s/%d", q.Name, p.Partition),
		advice.In(q.Tenant, "tierq shard rebuild %s/%d --host HOST", q.Name, p.Partition))
}

// needsSoundLeader refuses to rebuild a quarantined replica until a sound replica leads, and so has every entry.
func (h *RaftHost) needsSoundLeader(shard uint64, id queue.ReplicaID) *code.Error {
	all := h.isolation.of(shard)
	if !all.of(id).Quarantined {
		return nil
	}
	if leader, _, _, ok := h.Leader(shard); ok && !all.of(leader).Quarantined {
		return nil
	}
	return code.New(code.ReplicaNeeded, "no sound replica leads shard %d yet", shard)
}

// Vet returns a planned move unchanged, or blocked with a reason if a quarantine or a dispute forbids the move.
func (h *RaftHost) Vet(m catalog.Planned) catalog.Planned {
	var refused *code.Error
	if !m.Rebuild {
		refused = h.needsChoice(m.Shard, m.From)
	} else if refused = h.needsSound(m.Shard, m.From); refused == nil {
		refused = h.needsSoundLeader(m.Shard, m.From)
	}
	if refused != nil {
		m.ToHost, m.Reason = 0, refused.Text
	}
	return m
}

// forbids says why a move under way must not remove its replica now.
func (h *RaftHost) forbids(m catalog.Move) *code.Error {
	p, _ := h.placement(m.Shard)
	switch {
	case m.Undo:
		return h.needsSound(m.Shard, m.To)
	case m.Step < catalog.MoveRemove && !p.Rebuilds(m):
		return h.needsChoice(m.Shard, m.From)
	}
	return h.needsSound(m.Shard, m.From)
}

// heals plans the rebuilds of the quarantined replicas that cannot be healed in place.
func (h *RaftHost) heals(v *catalog.View) (plan []catalog.Planned) {
	table := *h.isolation.table.Load()
	for _, shard := range slices.Sorted(maps.Keys(table)) {
		for _, s := range table[shard] {
			m, ok := v.PlanRebuild(shard, queue.ReplicaID(s.Replica), "quarantined", h.mayReceive)
			if ok && s.Heal && !h.catchUp.healsInPlace(replicaKey{Shard: shard, Replica: s.Replica}) {
				plan = append(plan, m)
			}
		}
	}
	return plan
}

// toRebuild returns the replicas that this host reports as damaged. The list has the replicas that may be healed now,
// because a catalog leader of an older version rebuilds only damaged replicas.
func (h *RaftHost) toRebuild() []peer.DamagedReplica {
	list := h.Damaged()
	for _, m := range h.heals(h.Catalog()) {
		if m.FromHost == h.cfg.HostID && h.Vet(m).Possible() {
			list = append(list, peer.DamagedReplica{Shard: m.Shard, Replica: uint64(m.From)})
		}
	}
	return list
}

// onePerShard vets planned moves, and keeps each shard's first possible move, or else its first blocked move.
func (h *RaftHost) onePerShard(plan []catalog.Planned) (out []catalog.Planned) {
	at := make(map[uint64]int)
	for _, m := range plan {
		m = h.Vet(m)
		if i, ok := at[m.Shard]; !ok {
			at[m.Shard], out = len(out), append(out, m)
		} else if m.Possible() && !out[i].Possible() {
			out[i] = m
		}
	}
	return out
}

// fillFromState cuts the first entry off the leader's log, so that a new replica takes a state and does not replay the
// whole log. A large state then comes from all replicas. In a dispute, a replay could bring back the discarded side.
func (h *RaftHost) fillFromState(m catalog.Move) error {
	serving := h.ServingSide(m.Shard)
	if serving == 0 && !h.outbound.mayInvite(replicaKey{Shard: m.Shard, Replica: uint64(m.To)}) || !h.isFull(m.Shard, uint64(m.To)) {
		return nil
	}
	own, _ := h.SelfReplica(m.Shard)
	if serving != 0 && own != serving {
		return moveWaits(m, "replica %d is to lead first", serving)
	}
	return engineLogs{h}.read(m.Shard, uint64(own), func(log dragonboat.ReadonlyLogReader) error {
		if first, _ := log.GetRange(); first > 1 {
			return nil
		}
		cut := dragonboat.SnapshotOption{OverrideCompactionOverhead: true, CompactionIndex: 1}
		if _, err := h.nodeHost.RequestSnapshot(m.Shard, cut, h.engineTime(engineAttempt)); err != nil {
			return moveWaits(m, "the log is not cut yet: %v", err)
		}
		return moveWaits(m, "the log is being cut")
	})
}
