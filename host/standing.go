package host

import (
	"slices"
	"time"

	"github.com/lni/dragonboat/v4"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
)

// unheardGrace is how long a starting host assumes that the hosts which have not reported yet run their replicas.
const unheardGrace = 3 * time.Second

// standings are the quarantined, disputed and unproven replicas of one shard, by replica id.
type standings []peer.StandingReport

func (all standings) of(id queue.ReplicaID) peer.StandingReport {
	for _, s := range all {
		if s.Replica == uint64(id) {
			return s
		}
	}
	return peer.StandingReport{}
}

func (all standings) anyQuarantined() bool {
	return slices.ContainsFunc(all, func(s peer.StandingReport) bool { return s.Quarantined })
}

// isSide says whether a replica is a side of a dispute. The serving side counts before its own mark is heard of.
func (all standings) isSide(id queue.ReplicaID) bool {
	return !all.of(id).Quarantined && slices.ContainsFunc(all, func(s peer.StandingReport) bool {
		return s.Disputed && (s.Replica == uint64(id) || s.Serving == uint64(id))
	})
}

// Standing returns the standing of any host's replica, as that host last reported. It takes no lock.
func (h *RaftHost) Standing(shard uint64, replica queue.ReplicaID) Standing {
	s := h.isolation.of(shard).of(replica)
	return Standing{
		Quarantined: s.Quarantined, Heal: s.Heal, Disputed: s.Disputed, Unproven: s.Unproven,
		Serving: queue.ReplicaID(s.Serving), Index: s.Index, Reason: cleanReason(s.Reason),
	}
}

// Withheld says whether a host's full replica must serve nothing: the replica is quarantined, awaits its proof, or
// another replica serves the shard during a dispute. The answer for this host agrees with Config.OnWithheld.
func (h *RaftHost) Withheld(shard, hostID uint64) bool {
	if hostID == h.cfg.HostID {
		if run, ok := h.replicas.Load(shard); ok {
			return run.(*running).restraint.withheld.Load()
		}
	}
	if h.isolation.of(shard) == nil {
		return false
	}
	p, _ := h.placement(shard)
	r, ok := p.OnHost(hostID)
	return ok && r.Birth != catalog.BirthWitness && r.State != catalog.ReplicaRemoved && h.withholds(shard, r.ID)
}

func (h *RaftHost) withholds(shard uint64, id queue.ReplicaID) bool {
	if h.isolation.of(shard).of(id).Quarantined {
		return true
	}
	if serving := h.ServingSide(shard); serving != 0 {
		return serving != id
	}
	return h.awaitsProof(shard, id)
}

// ServingSide returns the only replica that serves a disputed shard now; 0 if no running replica is disputed.
func (h *RaftHost) ServingSide(shard uint64) queue.ReplicaID {
	all := h.isolation.of(shard)
	var newest peer.StandingReport
	for _, s := range all {
		if s.Disputed && s.Index >= newest.Index && h.seemsToRun(shard, queue.ReplicaID(s.Replica)) {
			newest = s
		}
	}
	if !newest.Disputed {
		return 0
	}
	var candidates []candidate
	for _, r := range h.soundReplicas(shard) {
		candidates = append(candidates, candidate{
			id: r.ID, level: !h.farBehind(shard, r), stays: !h.Catalog().Leaves(shard, r.ID) && !all.of(r.ID).Unproven,
			named: uint64(r.ID) == newest.Serving, side: all.isSide(r.ID),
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

// appliedAt returns the applied index of a host's replica, as far as this host knows.
func (h *RaftHost) appliedAt(shard, hostID uint64) (index uint64, known bool) {
	if run, err := h.running(shard); err == nil && hostID == h.cfg.HostID {
		return run.applied.Load(), true
	}
	report, ok := h.peers.Reported(hostID, shard)
	return report.Applied, ok
}

// firstInDispute returns the first entry that a replica's engine can send, or 0 if its shard has no dispute.
func (h *RaftHost) firstInDispute(run *running) (first uint64) {
	if slices.ContainsFunc(h.isolation.of(run.shard), func(s peer.StandingReport) bool { return s.Disputed }) {
		_ = engineLogs{h}.read(run.shard, uint64(run.id), func(log dragonboat.ReadonlyLogReader) error {
			first, _ = log.GetRange()
			return nil
		})
	}
	return first
}

// farBehind says whether a replica lacks half of what a cut by entries keeps, or an entry that the leader has cut.
func (h *RaftHost) farBehind(shard uint64, r catalog.Replica) bool {
	_, leader, _, _ := h.Leader(shard)
	want, _ := h.appliedAt(shard, leader)
	has, known := h.appliedAt(shard, r.HostID)
	led, _ := h.peers.Reported(leader, shard)
	if run, err := h.running(shard); err == nil && leader == h.cfg.HostID {
		led.FirstIndex = h.firstInDispute(run)
	}
	return known && (has+h.cfg.SnapshotEntries/8 < want || has < want && has+1 < led.FirstIndex)
}

// seemsToRun is runs, but gives the other hosts time for their first report.
func (h *RaftHost) seemsToRun(shard uint64, id queue.ReplicaID) bool {
	hostID, _ := h.hostOf(shard, id)
	return h.runs(shard, id, hostID) || hostID != h.cfg.HostID && h.tasks.Uptime() < unheardGrace
}

// soundReplicas returns a shard's full voters that run and are not quarantined.
func (h *RaftHost) soundReplicas(shard uint64) (sound []catalog.Replica) {
	p, _ := h.placement(shard)
	all := h.isolation.of(shard)
	for _, r := range p.Replicas {
		if r.Birth != catalog.BirthWitness && r.Votes() && !all.of(r.ID).Quarantined && h.seemsToRun(shard, r.ID) {
			sound = append(sound, r)
		}
	}
	return sound
}

// stranded says whether this host leads a shard whose sound replicas all wait for a whole state.
func (h *RaftHost) stranded(shard uint64) bool {
	sound := h.soundReplicas(shard)
	return len(sound) > 0 && !slices.ContainsFunc(sound, func(r catalog.Replica) bool {
		_, waits := h.outbound.waiting.Load(replicaKey{Shard: shard, Replica: uint64(r.ID)})
		return !waits
	})
}

// Halted says whether a quarantine stops a whole shard: no sound full replica runs, or none can catch up without the
// state of a quarantined leader.
func (h *RaftHost) Halted(shard uint64) bool {
	all := h.isolation.of(shard)
	if !all.anyQuarantined() {
		return false
	}
	leader, _, _, _ := h.Leader(shard)
	return all.of(leader).Stranded || len(h.soundReplicas(shard)) == 0
}

// Stays says whether a replica is not on its way out of its shard, or has to serve on because no other replica may.
func (h *RaftHost) Stays(shard uint64, id queue.ReplicaID) bool {
	if !h.Catalog().Leaves(shard, id) || h.ServingSide(shard) == id || h.needsSound(shard, id) != nil {
		return true
	}
	m, moves := h.Catalog().Move(shard)
	return moves && h.needsProof(m) != nil
}

// hidden says whether hosts of older versions are told that this host's replica has stopped. Such hosts then give the
// replica no homes, lead or readers. They must see the replica's vote while another marked replica is rebuilt.
func (h *RaftHost) hidden(run *running) bool {
	all := h.isolation.of(run.shard)
	if !run.restraint.withheld.Load() || all.of(run.id).Replica == 0 {
		return false
	}
	m, _ := h.Catalog().Move(run.shard)
	return m.Step != catalog.MoveClear || m.From == run.id || all.of(m.From).Replica == 0
}
