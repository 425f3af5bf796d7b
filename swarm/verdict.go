package swarm

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// healEvery bounds a shard's automatic repairs. A second wrong replica within that time points to a bug or to bad
// hardware, which a rebuild would hide.
const healEvery = 7 * 24 * time.Hour

// past is what a replica remembers that bears on a verdict. Part of the format.
type past struct {
	Quarantined bool      `json:"quarantined,omitempty"`
	Copy        bool      `json:"copy,omitempty"`
	Flawed      bool      `json:"flawed,omitempty"`
	Heal        heal      `json:"heal,omitzero"`
	Healed      time.Time `json:"healed,omitzero"`
	// Manual is AuditOptions.ManualHeal of the replica's host.
	Manual bool `json:"manual,omitempty"`
	// Index is that of the last round. If that round was undecided, Rivals are its sides.
	Index   uint64   `json:"index,omitempty"`
	Rivals  []uint64 `json:"rivals,omitempty"`
	Serving uint64   `json:"serving,omitempty"`
}

func pastOf(r record, own Replica) past {
	p := past{Quarantined: own.Quarantined, Copy: r.Copy || own.Unproven, Flawed: r.Flawed, Heal: r.Heal,
		Healed: r.Healed, Index: r.Last.Index, Serving: r.Last.Serving}
	for _, row := range r.Last.Replicas {
		if row.Outcome == OutcomeDifferent {
			p.Rivals = append(p.Rivals, row.Replica)
		}
	}
	return p
}

// seat is a replica in a round: its row of the report, and what the verdict goes by.
type seat struct {
	ReplicaReport
	absent             bool
	past               past
	digest, inspection finding
}

func (s *seat) fault() string { return cmp.Or(s.digest.Fault, s.inspection.Fault, s.inspection.Broken) }
func (s *seat) isWrong() bool { return s.Outcome == OutcomeWrong }
func (s *seat) hasRoot() bool { return s.Root != "" }

func (s *seat) decide(o Outcome, format string, args ...any) {
	s.Outcome, s.Reason = o, fmt.Sprintf(format, args...)
}

type seats []*seat

func (all seats) where(f func(*seat) bool) seats {
	return slices.DeleteFunc(slices.Clone(all), func(s *seat) bool { return !f(s) })
}

func (all seats) any(f func(*seat) bool) bool { return slices.ContainsFunc(all, f) }

// differ says whether two of the roots differ.
func (all seats) differ() bool {
	read := all.where((*seat).hasRoot)
	return read.any(func(s *seat) bool { return s.Root != read[0].Root })
}

// ruling is a verdict with its consequences.
type ruling struct {
	verdict Verdict
	serving uint64
	heal    heal
}

// judge sets the outcome of each seat (DESIGN.md#verdict). leaderHost is preferred as the serving side.
func (all seats) judge(now time.Time, leaderHost uint64) (r ruling) {
	all.convictFaulty()
	all.sound().convictMinority()
	all.markAgreement()
	switch r.serving = all.markDispute(leaderHost); {
	case r.serving != 0:
		r.verdict = VerdictUndecided
	case all.any((*seat).isWrong):
		r.verdict = VerdictDivergent
	case all.any(func(s *seat) bool { return s.fault() != "" }):
		r.verdict = VerdictFlawed
	case all.any(func(s *seat) bool { return s.Outcome != OutcomeEqual }):
		r.verdict = VerdictNotCompared
	default:
		r.verdict = VerdictEqual
	}
	r.heal = all.grantHeal(now, r.verdict)
	return r
}

// sound returns the seats whose digests count.
func (all seats) sound() seats {
	return all.where(func(s *seat) bool { return s.hasRoot() && !s.isWrong() })
}

// convictFaulty convicts replicas by their own checks. If no replica is clean, a fault is spared that all share or that
// an earlier round has judged: isolation would stop the shard, or undo an operator's release.
func (all seats) convictFaulty() {
	read := all.where(func(s *seat) bool { return !s.past.Quarantined && (s.hasRoot() || s.fault() != "") })
	clean := read.where(func(s *seat) bool { return s.fault() == "" })
	shared := len(read) > 1 && !read.any(func(s *seat) bool { return s.fault() != read[0].fault() })
	// A replica whose inspection was cut short may break the same invariant.
	unproven := len(clean) > 0 && !clean.any(func(s *seat) bool { return s.inspection.Skipped == "" })
	for _, s := range all {
		switch fault := s.fault(); {
		case s.past.Quarantined:
			s.decide(OutcomeWrong, "%s", cmp.Or(fault, "an earlier round quarantined the replica"))
		case fault == "", len(clean) == 0 && (shared || s.past.Flawed), unproven && fault == s.inspection.Broken:
		default:
			s.decide(OutcomeWrong, "%s", fault)
		}
	}
}

// convictMinority convicts those of three or more replicas that differ from a strict majority. A copy does not vote,
// because it would repeat the vote of its source.
func (all seats) convictMinority() {
	for _, candidate := range all {
		votes := len(all.where(func(s *seat) bool { return s.Root == candidate.Root && !s.past.Copy }))
		if 2*votes <= len(all) {
			continue
		}
		for _, s := range all.where(func(s *seat) bool { return s.Root != candidate.Root }) {
			s.decide(OutcomeWrong, "the replica differs from a majority of %d in %d", votes, len(all))
		}
		return
	}
}

func (all seats) markAgreement() {
	sound := len(all.sound())
	for _, s := range all {
		switch {
		case s.isWrong():
		case !s.hasRoot():
			s.decide(OutcomeNotCompared, "%s", cmp.Or(s.fault(), s.digest.Skipped))
		case sound < 2 && s.fault() == "" && all.any((*seat).isWrong):
			s.decide(OutcomeSound, "the replica passed its own checks")
		case sound < 2:
			s.decide(OutcomeNotCompared, "%s", cmp.Or(s.fault(), "no other replica gave a digest"))
		case s.fault() == "" && s.inspection.Skipped != "":
			s.decide(OutcomeEqual, "the disk was not checked: %s", s.inspection.Skipped)
		default:
			s.decide(OutcomeEqual, "%s", s.fault())
		}
	}
}

// markDispute marks the sides of an undecided difference, and returns the side that serves; 0 if nothing is undecided.
// An earlier dispute lasts while two of its sides remain and one of them is not compared.
func (all seats) markDispute(leaderHost uint64) (serving uint64) {
	last := slices.MaxFunc(all, func(a, b *seat) int { return cmp.Compare(a.past.Index, b.past.Index) }).past
	rivals := all.where(func(s *seat) bool { return slices.Contains(last.Rivals, s.Replica) && !s.isWrong() })
	if len(rivals) > 1 && rivals.any(func(s *seat) bool { return !s.hasRoot() }) {
		for _, s := range rivals {
			s.decide(OutcomeDifferent, "the replica differed in an earlier round: %s",
				cmp.Or(s.digest.Skipped, "another side was not compared"))
		}
	}
	if sound := all.sound(); sound.differ() {
		for _, s := range sound {
			why := "sound, and no majority decides"
			if s.inspection.Skipped != "" {
				why = "no majority decides, and the invariants were not checked: " + s.inspection.Skipped
			} else if s.past.Copy {
				why = "sound, but a recent copy of another replica or repaired, and so without a vote"
			}
			s.decide(OutcomeDifferent, "%s", cmp.Or(s.fault(), why))
		}
	}
	sides := all.where(func(s *seat) bool { return s.Outcome == OutcomeDifferent })
	if sides.any(func(s *seat) bool { return s.Replica == last.Serving }) {
		return last.Serving
	}
	if originals := sides.where(func(s *seat) bool { return !s.past.Copy }); len(originals) > 0 {
		sides = originals // a copy or a repaired replica is the likelier to be wrong
	}
	for _, s := range sides {
		if serving == 0 || s.Host == leaderHost {
			serving = s.Replica
		}
	}
	return serving
}

// grantHeal says which wrong replicas are healed, and returns the shard's last heal after that.
func (all seats) grantHeal(now time.Time, v Verdict) heal {
	last := slices.MaxFunc(all, func(a, b *seat) int { return a.past.Heal.At.Compare(b.past.Heal.At) }).past.Heal
	wrong := all.where((*seat).isWrong)
	if v != VerdictDivergent || len(wrong) == len(all) {
		return last
	}
	for _, s := range wrong.where(func(s *seat) bool { return s.past.Manual }) {
		s.Reason += "; no automatic rebuild, because its host has anti_entropy.manual_heal"
	}
	if wrong = wrong.where(func(s *seat) bool { return !s.past.Manual }); len(wrong) == 0 {
		return last
	}
	if now.Sub(last.At) >= healEvery {
		last = heal{At: now}
		for _, s := range wrong {
			last.Replicas = append(last.Replicas, s.Replica)
		}
	}
	for _, s := range wrong {
		if s.Heal = slices.Contains(last.Replicas, s.Replica) && !s.past.Healed.Equal(last.At); !s.Heal {
			s.Reason += "; no automatic rebuild, because the last one was at " + last.At.UTC().Format(time.RFC3339)
		}
	}
	return last
}
