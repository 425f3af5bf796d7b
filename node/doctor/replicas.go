package doctor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// Standing checks what anti-entropy has found in a partition, and tells of replicas that catch up.
func (e *Examination) Standing(p Partition, st *tierqv1.CheckStatusResponse) {
	alarms := p.alarms(st)
	for _, a := range alarms {
		if f := e.find(a.problem, ofPartition(p).on(a.host)); f != nil {
			f.say("%s", a.text)
		}
	}
	if len(alarms) == 0 {
		e.pass(quarantineWaits)
	}
	for _, r := range st.GetReplicas() {
		if r.CatchUp != nil {
			e.catchUp(p, r.CatchUp)
		}
		if r.Error != "" {
			continue
		}
		s := ofPartition(p).on(r.Host).because(unanswered(e, st.Replicas))
		if f := e.unless(!r.Overdue, comparisonOverdue, s); f != nil {
			f.say("the comparison of the replica on host %d is overdue (last: %s): %s says why",
				r.Host, lastTime(r.ComparedUnixMs), p.Command("check"))
		}
	}
}

func lastTime(unixMs uint64) string {
	if unixMs == 0 {
		return "never"
	}
	return time.UnixMilli(int64(unixMs)).UTC().Format(time.RFC3339)
}

// catchUp warns of a replica that does not serve yet.
func (e *Examination) catchUp(p Partition, r *tierqv1.CatchUp) {
	kind, what := replicaCatchesUp, "catches up"
	if r.Heal {
		kind, what = replicaHeals, "is wrong or damaged, and heals"
	}
	if f := e.find(kind, ofPartition(p).on(r.Host)); f != nil {
		f.say("the replica on host %d %s (%s): see %s",
			r.Host, what, strings.TrimSuffix(r.Phase+": "+r.Reason, ": "), p.Command("watch"))
	}
}

// Digests compares a partition's replicas as they are now. The replicas of a busy queue answer at different indexes, so
// the last round, which may be nil, must have found each of them equal.
func (e *Examination) Digests(p Partition, replicas []*tierqv1.ReplicaDigest, last *tierqv1.CheckRound) {
	s := subject{Partition: p, form: aQueue}
	equal, comparable, detail := CompareDigests(replicas)
	if comparable {
		if f := e.unless(equal, digestsDiffer, s); f != nil {
			f.say("the replicas differ: %s: run %s", detail, p.Command("check"))
		}
		return
	}
	unproven := slices.ContainsFunc(replicas, func(r *tierqv1.ReplicaDigest) bool {
		return r.Error != "" || outcomeOf(last, r.ReplicaId) != outcomeEqual
	})
	if f := e.unless(!unproven, digestsUnproven, s.because(unanswered(e, replicas))); f != nil {
		f.say("not compared, because %s: run %s", detail, p.Command("check"))
	}
}

// CompareDigests looks for two replicas with different digests at one index. comparable says that there are two such
// replicas, or that all replicas answered at one index. detail says why a result is false.
func CompareDigests(rs []*tierqv1.ReplicaDigest) (equal, comparable bool, detail string) {
	at := map[uint64]*tierqv1.ReplicaDigest{}
	answered := 0
	for _, r := range rs {
		if r.Error != "" || r.Digest == "" {
			detail = fmt.Sprintf("host %d did not answer", r.Host)
			continue
		}
		answered++
		if other := at[r.AppliedIndex]; other != nil && other.Digest != r.Digest {
			return false, true, fmt.Sprintf("hosts %d and %d at index %d", other.Host, r.Host, r.AppliedIndex)
		}
		at[r.AppliedIndex] = r
	}
	if answered == len(rs) && len(at) > 1 {
		detail = "the replicas answered at different indexes"
	}
	return true, answered == len(rs) && len(at) == 1, detail
}
