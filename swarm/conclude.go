package swarm

import (
	"slices"
	"time"
)

// conclude takes a round's verdict at a replica. An alarm comes twice: at PhaseDiff it isolates, and at PhaseDone it
// may also heal, which destroys the state that the diff reads.
func (a *Auditor) conclude(q *request, own Replica) error {
	report, p := *q.Report, a.prover.find(q)
	at := slices.IndexFunc(report.Replicas, func(r ReplicaReport) bool { return r.Replica == own.ID })
	if at < 0 {
		return errMalformed
	}
	row, final := report.Replicas[at], report.Phase == PhaseDone
	if final {
		defer a.prover.dropIf(func(other *proof) bool { return other == p })
	}
	last := a.records.get(q.Shard).Last
	if report.Index < last.Index && last.Index <= own.Applied || report.Round == last.Round && last.Phase == PhaseDone {
		return nil // a late or repeated call
	}
	if own.Unproven && (p == nil || !p.told.Load()) {
		return nil // the round has not seen the fetched state, and may have judged the state before it
	}
	row.Heal = row.Heal && final
	if err := a.host.Enforce(report, row); err != nil {
		return err
	}
	a.records.change(q.Shard, func(r *record) {
		r.Last, r.Alarm = report, report.Verdict.alarms() || r.Alarm && report.Verdict != VerdictEqual
		if q.Heal.At.After(r.Heal.At) {
			r.Heal = q.Heal
		}
		if p != nil && row.examined() {
			r.Flawed = p.faulty()
		}
		// A replica without its proof was restarted or installed, so the round says nothing about its present state.
		if r.Wanted = !final || p == nil || !row.examined() || report.examined() < 2; r.Wanted {
			return
		}
		r.Compared, r.Needed, r.Index, r.Root = time.Now(), time.Time{}, report.Index, row.Root
		r.Checkpoint, r.Recovery, r.Version = own.Checkpoint, own.Recovery, a.opts.Version
		r.Copy = r.Copy && (row.Outcome != OutcomeEqual || report.examined() < len(report.Replicas))
	})
	a.records.save(q.Shard)
	if own.Unproven && final && row.Outcome == OutcomeEqual {
		return a.host.Proven(q.Shard, own.ID, report.Index)
	}
	return nil
}

func (p *proof) faulty() bool {
	return slices.ContainsFunc([]*stage{&p.digest, &p.inspection}, func(s *stage) bool {
		return isClosed(s.done) && (s.Fault != "" || s.Broken != "")
	})
}

func (v Verdict) alarms() bool {
	return v == VerdictDivergent || v == VerdictUndecided || v == VerdictFlawed
}

func (r ReplicaReport) suspect() bool {
	return r.Outcome == OutcomeWrong || r.Outcome == OutcomeDifferent
}

// examined says that a further round would tell nothing new about the replica.
func (r ReplicaReport) examined() bool { return r.Root != "" || r.Outcome == OutcomeWrong }

func (r Report) examined() (n int) {
	for _, row := range r.Replicas {
		if row.examined() {
			n++
		}
	}
	return n
}
