package tracker

import (
	"slices"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/queue"
)

// A shard with a witness may commit an entry that only one disk has, so its leader counts the copies by the followers'
// reports. In a shard of full replicas, every quorum has two copies, and nobody reports. If a shard gets its witness
// later, the followers begin to report when the witness is planned, and the leader begins to count when Raft has added
// it.

// needsReports reports whether the followers of a shard must report their durable index. That is so if the shard has a
// witness, or began with one replica.
//
// In a shard that began with one replica, a commit may prove only one copy, so the leader needs the reports. The
// followers still report after the shard has got more replicas, because a running replica never stops reporting.
func needsReports(p catalog.Placement) bool {
	return p.BornSingle() || slices.ContainsFunc(p.Replicas, isPlacedWitness)
}

func isPlacedWitness(r catalog.Replica) bool {
	return r.Birth == catalog.BirthWitness && r.State <= catalog.ReplicaLost
}

// countsByReports reports whether the leader must count copies by the followers' reports, because a committed entry's
// message bodies may be on only one disk. If the engine knows a replica that this host's catalog does not know yet,
// that replica is assumed to be a witness.
func (t *Tracker) countsByReports(p catalog.Placement) bool {
	met := func(id queue.ReplicaID) bool {
		_, ok := t.engine.HostOf(p.Shard, id)
		return ok
	}
	return p.BornSingle() || slices.ContainsFunc(p.Replicas, func(r catalog.Replica) bool {
		// A witness with an id up to 3 is one of the shard's initial replicas, so it has been a member from the start.
		return isPlacedWitness(r) && (r.Member || r.ID <= 3 || met(r.ID))
	}) || met(queue.ReplicaID(len(p.Replicas)+1))
}

// lackingReports returns this host's running replica of a shard, if that replica must report its durable index and does
// not do so yet.
func (t *Tracker) lackingReports(p catalog.Placement) *engine.Replica {
	if run, runs := t.engine.Replica(p.Shard); runs && !reporting.Of(run).hasWitness.Load() && needsReports(p) {
		return run
	}
	return nil
}

// StartReports makes a running replica report its durable index, once its shard is to get a witness. The replica then
// reports until it stops, because a leader with an older catalog may still count copies by these reports.
func (t *Tracker) StartReports(p catalog.Placement) {
	if run := t.lackingReports(p); run != nil {
		reporting.Of(run).hasWitness.Store(true)
		t.ReportOwn(run)
	}
}

// CountCopies starts or ends the reports of a shard without a witness, when one of its replicas enters or leaves
// quarantine. A quarantined replica still votes but does not count as a copy, so a commit no longer proves two copies.
//
// A leader whose host runs an older version always counts two copies in such a shard. A follower whose host runs an
// older version does not count as a copy during a quarantine.
func (t *Tracker) CountCopies(run *engine.Replica) {
	r, all := reporting.Of(run), t.standings.Of(run.Shard)
	if counting := all.AnyQuarantined(); r.counting.Swap(counting) != counting && !r.hasWitness.Load() {
		if counting {
			t.Expect(run.Shard, len(t.standings.SoundReplicas(run.Shard))-1) // The first reports are on their way.
			t.ReportOwn(run)
		} else {
			t.Forget(run.Shard)
		}
	}
	_, leader, _, _ := t.roster.Leader(run.Shard)
	if noCopy := all.Of(run.ID).Quarantined && t.peers.IgnoresStandings(leader); r.noCopy.Swap(noCopy) != noCopy {
		t.ReportOwn(run)
	}
}

// LacksReports reports whether this host's running replica of a shard must report its durable index to the leader, and
// does not do so yet.
func (t *Tracker) LacksReports(p catalog.Placement) bool { return t.lackingReports(p) != nil }

// OnStart decides whether a replica that is about to start will report its durable index to the leader.
func (t *Tracker) OnStart(p catalog.Placement, run *engine.Replica) {
	reporting.Of(run).hasWitness.Store(needsReports(p))
}
