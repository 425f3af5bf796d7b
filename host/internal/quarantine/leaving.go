package quarantine

import (
	"slices"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// Vet returns a planned move unchanged, or blocked with a reason if a quarantine or a dispute forbids the move.
func (t *Table) Vet(m catalog.Planned) catalog.Planned {
	var refused *code.Error
	if !m.Rebuild {
		refused = t.needsChoice(m.Shard, m.From)
	} else if refused = t.NeedsSound(m.Shard, m.From); refused == nil {
		refused = t.needsSoundLeader(m.Shard, m.From)
	}
	if refused != nil {
		m.ToHost, m.Narrows, m.Reason = 0, false, refused.Text
	}
	return m
}

// Forbids says why a move under way must not remove its replica now; nil if it may.
func (t *Table) Forbids(m catalog.Move) *code.Error {
	p, _ := t.Roster.Placement(m.Shard)
	switch {
	case m.Undo:
		return t.NeedsSound(m.Shard, m.To)
	case m.Step < catalog.MoveRemove && !p.Rebuilds(m):
		return t.needsChoice(m.Shard, m.From)
	}
	return t.NeedsSound(m.Shard, m.From)
}

// Stays says whether a replica is not on its way out of its shard, or has to serve on because no other replica may.
//
// A rebuild cannot be cancelled once its removal has begun. If all other full replicas are quarantined at that moment,
// the old replica keeps serving, and the rebuild waits for a release.
func (t *Table) Stays(shard uint64, id queue.ReplicaID) bool {
	if !t.Roster.Catalog().Leaves(shard, id) || t.ServingSide(shard) == id || t.NeedsSound(shard, id) != nil {
		return true
	}
	m, moves := t.Roster.Catalog().Move(shard)
	return moves && t.NeedsProof(m) != 0
}

// NeedsProof returns a replica that stays after a move and awaits its proof; 0 if there is none. The replica that the
// move takes out serves on until that proof.
func (t *Table) NeedsProof(m catalog.Move) queue.ReplicaID {
	from, _ := t.Roster.HostOf(m.Shard, m.From)
	for _, s := range t.Of(m.Shard) {
		id := queue.ReplicaID(s.Replica)
		if !m.Undo && id != m.From && t.awaitsProof(m.Shard, id) && t.seemsToRun(m.Shard, id) &&
			t.Roster.Runs(m.Shard, m.From, from) {
			return id
		}
	}
	return 0
}

// NeedsSound refuses to remove a full replica from a shard with a quarantine, unless another sound replica runs.
func (t *Table) NeedsSound(shard uint64, id queue.ReplicaID) *code.Error {
	if !t.Of(shard).AnyQuarantined() {
		return nil
	}
	p, _ := t.Roster.Placement(shard)
	gone, ok := p.Replica(id)
	if !ok || gone.Birth == catalog.BirthWitness || !gone.Votes() {
		return nil
	}
	damaged := t.Damaged(t.Roster.Catalog())
	remains := func(r catalog.Replica) bool {
		return r.ID != id && t.Roster.Runs(shard, r.ID, r.HostID) &&
			!slices.Contains(damaged, peer.DamagedReplica{Shard: shard, Replica: uint64(r.ID)})
	}
	if slices.ContainsFunc(t.SoundReplicas(shard), remains) && !t.Halted(shard) {
		return nil
	}
	return code.New(code.ReplicaNeeded, "shard %d has a quarantined replica, and no sound one could take over from "+
		"host %d: start the sound replicas' hosts, and rebuild the quarantined replica first", shard, gone.HostID)
}

// needsChoice refuses to move one side of a dispute while a rival exists: the new replica would be the leader's copy.
func (t *Table) needsChoice(shard uint64, id queue.ReplicaID) *code.Error {
	all := t.Of(shard)
	if !all.isSide(id) {
		return nil
	}
	p, _ := t.Roster.Placement(shard)
	if r, _ := p.Replica(id); !r.Votes() {
		return nil
	}
	// A silent host may hold a side whose mark this host has never heard of.
	rival := func(r catalog.Replica) bool {
		return r.ID != id && r.Birth != catalog.BirthWitness && r.Votes() &&
			(all.isSide(r.ID) || !t.Roster.Runs(shard, r.ID, r.HostID))
	}
	if !slices.ContainsFunc(p.Replicas, rival) {
		return nil
	}
	if shard == catalog.ShardID {
		return code.New(code.ReplicaNeeded, "the replicas of the catalog differ, and a move would discard one side: "+
			"see RB-30 of the runbook")
	}
	q, _ := t.Roster.Catalog().QueueOfShard(shard)
	return code.New(code.ReplicaNeeded, "the replicas of shard %d differ, and a move would discard one side: "+
		"compare them with %s, and give up one side with %s", shard,
		advice.In(q.Tenant, "tierq shard diff %s/%d", q.Name, p.Partition),
		advice.In(q.Tenant, "tierq shard rebuild %s/%d --host HOST", q.Name, p.Partition))
}

// needsSoundLeader refuses to rebuild a quarantined replica until a sound replica leads, and so has every entry.
func (t *Table) needsSoundLeader(shard uint64, id queue.ReplicaID) *code.Error {
	all := t.Of(shard)
	if !all.Of(id).Quarantined {
		return nil
	}
	if leader, _, _, ok := t.Roster.Leader(shard); ok && !all.Of(leader).Quarantined {
		return nil
	}
	return code.New(code.ReplicaNeeded, "no sound replica leads shard %d yet", shard)
}
