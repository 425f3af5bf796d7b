package quarantine

import (
	"slices"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
)

// unheardGrace is how long a starting host assumes that the hosts which have not reported yet run their replicas.
const unheardGrace = 3 * time.Second

// Withheld is Withholds for the full replica of a host. The answer for this host's running replica is what the host has
// last enforced.
func (t *Table) Withheld(shard, hostID uint64) bool {
	if hostID == t.Roster.Self() {
		if withheld, runs := t.Local.Withheld(shard); runs {
			return withheld
		}
	}
	if t.Of(shard) == nil {
		return false
	}
	p, _ := t.Roster.Placement(shard)
	r, ok := p.OnHost(hostID)
	return ok && r.Birth != catalog.BirthWitness && r.State != catalog.ReplicaRemoved && t.Withholds(shard, r.ID)
}

// Withholds says whether a replica must serve nothing: the replica is quarantined, awaits its proof, or another replica
// serves during a dispute.
func (t *Table) Withholds(shard uint64, id queue.ReplicaID) bool {
	if t.Of(shard).Of(id).Quarantined {
		return true
	}
	if serving := t.ServingSide(shard); serving != 0 {
		return serving != id
	}
	return t.awaitsProof(shard, id)
}

// ServingSide returns the only replica that serves a disputed shard now; 0 if no running replica is disputed.
//
// The verdict names the side that serves. Another replica serves while that side is down, is leaving, or is farBehind.
// The other sides are preferred to replicas outside the dispute. A side that needs compacted entries gets the serving
// side's state, because it cannot get the acknowledged messages in any other way.
func (t *Table) ServingSide(shard uint64) queue.ReplicaID {
	all := t.Of(shard)
	var newest peer.StandingReport
	for _, s := range all {
		if s.Disputed && s.Index >= newest.Index && t.seemsToRun(shard, queue.ReplicaID(s.Replica)) {
			newest = s
		}
	}
	if !newest.Disputed {
		return 0
	}
	var candidates []candidate
	for _, r := range t.SoundReplicas(shard) {
		// The choice for the catalog must not depend on the catalog. A side that leaves it is quarantined instead.
		leaves := shard != catalog.ShardID && t.Roster.Catalog().Leaves(shard, r.ID)
		candidates = append(candidates, candidate{
			id:    r.ID,
			level: !t.farBehind(shard, r),
			stays: !leaves && !all.Of(r.ID).Unproven,
			named: uint64(r.ID) == newest.Serving,
			side:  all.isSide(r.ID),
		})
	}
	return bestCandidate(candidates)
}

// candidate is a replica that could serve a disputed shard.
type candidate struct {
	id                        queue.ReplicaID
	level, stays, named, side bool // merits, the greatest first
}

// bestCandidate returns the first candidate with the greatest merits; 0 if there is none.
func bestCandidate(candidates []candidate) (id queue.ReplicaID) {
	best := -1
	for _, c := range candidates {
		score := 0
		for _, merit := range [...]bool{c.level, c.stays, c.named, c.side} {
			if score *= 2; merit {
				score++
			}
		}
		if score > best {
			id, best = c.id, score
		}
	}
	return id
}

// awaitsProof says whether a replica is unproven while a proven replica can serve in its place. A replica below the
// fetched index cannot serve, because it may need the unproven replica's state to catch up.
func (t *Table) awaitsProof(shard uint64, id queue.ReplicaID) bool {
	all := t.Of(shard)
	if !all.Of(id).Unproven {
		return false
	}
	leader, _, _, _ := t.Roster.Leader(shard)
	return slices.ContainsFunc(t.SoundReplicas(shard), func(r catalog.Replica) bool {
		applied, known := t.appliedAt(shard, r.HostID)
		behind := known && applied < all.Of(id).Index || t.farBehind(shard, r)
		return !all.Of(r.ID).Unproven && (!behind || !all.Of(leader).Unproven)
	})
}

// appliedAt returns the applied index of a host's replica, as far as this host knows. The catalog reports no such
// index, so the end of its log stands in.
func (t *Table) appliedAt(shard, hostID uint64) (index uint64, known bool) {
	if index, runs := t.Local.Applied(shard); runs && hostID == t.Roster.Self() {
		return index, true
	}
	report, ok := t.Roster.Reported(hostID, shard)
	if shard == catalog.ShardID {
		return report.LastIndex, ok
	}
	return report.Applied, ok
}

// FirstInDispute returns the first entry that this host's replica can send, or 0 if the shard has no dispute.
//
// The leader reports this index, because a side that needs a compacted entry must not serve, however few entries it
// lacks.
func (t *Table) FirstInDispute(shard uint64) (first uint64) {
	if slices.ContainsFunc(t.Of(shard), func(s peer.StandingReport) bool { return s.Disputed }) {
		first, _ = t.Local.FirstIndex(shard) // 0 if the replica has stopped
	}
	return first
}

// farBehind says whether a replica lacks more than MaxLag entries, or an entry that the leader has cut.
func (t *Table) farBehind(shard uint64, r catalog.Replica) bool {
	_, leader, _, _ := t.Roster.Leader(shard)
	want, _ := t.appliedAt(shard, leader)
	has, known := t.appliedAt(shard, r.HostID)
	led, _ := t.Roster.Reported(leader, shard)
	if _, runs := t.Local.Applied(shard); runs && leader == t.Roster.Self() {
		led.FirstIndex = t.FirstInDispute(shard)
	}
	return known && (has+t.MaxLag < want || has < want && has+1 < led.FirstIndex)
}

// seemsToRun is Roster.Runs, but gives the other hosts time for their first report.
func (t *Table) seemsToRun(shard uint64, id queue.ReplicaID) bool {
	hostID, _ := t.Roster.HostOf(shard, id)
	return t.Roster.Runs(shard, id, hostID) || hostID != t.Roster.Self() && t.Roster.Uptime() < unheardGrace
}

// SoundReplicas returns a shard's full voters that run and are not quarantined.
func (t *Table) SoundReplicas(shard uint64) (sound []catalog.Replica) {
	p, _ := t.Roster.Placement(shard)
	all := t.Of(shard)
	for _, r := range p.Replicas {
		if r.Birth != catalog.BirthWitness && r.Votes() && !all.Of(r.ID).Quarantined && t.seemsToRun(shard, r.ID) {
			sound = append(sound, r)
		}
	}
	return sound
}

// Stranded says whether this host leads a shard whose sound replicas all wait for a whole state.
func (t *Table) Stranded(shard uint64) bool {
	sound := t.SoundReplicas(shard)
	return len(sound) > 0 &&
		!slices.ContainsFunc(sound, func(r catalog.Replica) bool { return !t.AwaitsState(shard, r.ID) })
}

// Halted says whether a quarantine stops a whole shard: no sound full replica runs, or none can catch up without the
// state of a quarantined leader.
//
// Only a release or a recovery helps in the second case.
func (t *Table) Halted(shard uint64) bool {
	all := t.Of(shard)
	if !all.AnyQuarantined() {
		return false
	}
	leader, _, _, _ := t.Roster.Leader(shard)
	return all.Of(leader).Stranded || len(t.SoundReplicas(shard)) == 0
}

// Hides says whether hosts of older versions are told that a withheld replica has stopped. Such hosts then give the
// replica no homes, lead or readers. They must see the replica's vote while another marked replica is rebuilt.
//
// An older host knows no standings, and serves its own replica during a dispute. Reports to such a host show a replica
// that awaits a rebuild as damaged.
func (t *Table) Hides(shard uint64, withheld queue.ReplicaID) bool {
	all := t.Of(shard)
	if all.Of(withheld).Replica == 0 {
		return false
	}
	m, _ := t.Roster.Catalog().Move(shard)
	return m.Step != catalog.MoveClear || m.From == withheld || all.Of(m.From).Replica == 0
}
