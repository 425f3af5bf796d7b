package doctor

import (
	"fmt"
	"slices"
	"strings"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"

	"github.com/tierq/tierq/internal/advice"
)

// The words of check.proto.
const (
	verdictNotCompared = "not_compared"
	verdictDivergent   = "divergent"
	verdictUndecided   = "divergent_undecided"
	verdictFlawed      = "flawed"

	outcomeEqual     = "equal"
	outcomeWrong     = "wrong"
	outcomeDifferent = "different"

	standingQuarantined = "quarantined"
	standingDisputed    = "disputed"
	standingFlawed      = "flawed"
)

// Alarms says what is wrong with the partition's replicas now, and what to type. The status may be nil.
func (p Partition) Alarms(st *tierqv1.CheckStatusResponse) (texts []string) {
	for _, a := range p.alarms(st) {
		texts = append(texts, a.text)
	}
	return texts
}

type alarm struct {
	problem problem
	host    uint64 // 0: the alarm is about all replicas
	text    string
}

func (p Partition) alarms(st *tierqv1.CheckStatusResponse) (alarms []alarm) {
	var disputed, flawed bool
	var serving uint64
	for _, r := range st.GetReplicas() {
		if r.Standing == standingQuarantined {
			kind := quarantineWaits
			if r.Heal {
				kind = quarantineHeals
			}
			alarms = append(alarms, alarm{kind, r.Host, p.wrongAdvice(r.Host, r.Reason, r.Heal)})
		}
		disputed = disputed || inDispute(st, r)
		flawed = flawed || r.Standing == standingFlawed
		if r.Serving {
			serving = r.Host
		}
	}
	if len(alarms) > 0 && len(alarms) == len(st.Replicas) {
		return []alarm{{problem: allQuarantined, text: p.allWrongAdvice()}}
	}
	if disputed {
		alarms = append(alarms, alarm{problem: replicasUndecided, text: p.undecidedAdvice(serving)})
	}
	if flawed {
		alarms = append(alarms, alarm{problem: replicasFlawed, text: flawedAdvice})
	}
	return alarms
}

// DisputeAdvice says how to end the dispute of which a replica in st is one side. The result is "" if there is none.
func (p Partition) DisputeAdvice(st *tierqv1.CheckStatusResponse, side *tierqv1.ReplicaStanding) string {
	if !inDispute(st, side) {
		return ""
	}
	return p.undecidedAdvice(0)
}

// inDispute reports whether a replica is disputed, and the other side may still exist. A dispute outlasts the rival's
// rebuild until the next round, and the operator must not be told to give up the remaining side too.
func inDispute(st *tierqv1.CheckStatusResponse, side *tierqv1.ReplicaStanding) bool {
	return side.Standing == standingDisputed && slices.ContainsFunc(st.Replicas, func(r *tierqv1.ReplicaStanding) bool {
		differed := outcomeOf(st.Last, r.ReplicaId) == outcomeDifferent
		return r != side && (r.Standing == standingDisputed || differed || r.Error != "")
	})
}

// outcomeOf returns "" if the replica had no part in the round, which may be nil.
func outcomeOf(round *tierqv1.CheckRound, replica uint64) string {
	for _, r := range round.GetReplicas() {
		if r.ReplicaId == replica {
			return r.Outcome
		}
	}
	return ""
}

// RoundAdvice explains a verdict other than equal, and says what to type.
func (p Partition) RoundAdvice(round *tierqv1.CheckRound) string {
	var texts []string
	for _, r := range round.Replicas {
		if r.Outcome == outcomeWrong {
			texts = append(texts, p.wrongAdvice(r.Host, "", r.Heal))
		}
	}
	switch round.Verdict {
	case verdictDivergent:
		if len(texts) == len(round.Replicas) {
			return p.allWrongAdvice()
		}
	case verdictUndecided:
		texts = append(texts, p.undecidedAdvice(round.ServingHost))
	case verdictFlawed:
		texts = append(texts, flawedAdvice)
	case verdictNotCompared:
		if len(round.Replicas) == 1 && p == Catalog {
			return "the catalog has one replica, so there is nothing to compare"
		}
		if len(round.Replicas) == 1 {
			return "the partition has one replica, so there is nothing to compare: " +
				advice.In(p.Tenant, "tierq shard verify %s", p.Queue) + " reads its state"
		}
		texts = append(texts, "no difference was found, but not all replicas were compared, which is not a fault: "+
			"see REASON, and repeat "+p.Command("check"))
	default:
		texts = append(texts, "the verdict is "+round.Verdict+": see RB-2 of the runbook")
	}
	return strings.Join(texts, "; ")
}

const flawedAdvice = "the replicas that serve have a bad record, and no rebuild helps: see RB-2 of the runbook"

func (p Partition) wrongAdvice(host uint64, reason string, heal bool) string {
	what := fmt.Sprintf("the replica on host %d is quarantined", host)
	if reason != "" {
		what += " (" + reason + ")"
	}
	if p == Catalog {
		what = codeMetadataQuarantined + ": " + strings.Replace(what, "replica", "catalog's replica", 1)
	}
	if heal && p == Catalog {
		return fmt.Sprintf("%s, and the fleet rebuilds it: see %s and `tierq host list --moves`",
			what, p.Command("diff"))
	}
	if heal {
		return fmt.Sprintf("%s, and the fleet heals it: see %s and %s", what, p.Command("diff"), p.Command("watch"))
	}
	return fmt.Sprintf("%s, and waits for you: see %s, then run %s",
		what, p.Command("diff"), p.Command("rebuild", "--host", host))
}

func (p Partition) allWrongAdvice() string {
	if p == Catalog {
		return fmt.Sprintf("%s: all full replicas are quarantined, so the catalog cannot change: see %s, then run %s",
			codeMetadataQuarantined, p.Command("diff"), p.Command("release", "--host HOST"))
	}
	return fmt.Sprintf("all full replicas are quarantined, so the partition is unavailable: see %s, then restore a "+
		"backup or run %s", p.Command("diff"), p.Command("release", "--host HOST"))
}

func (p Partition) undecidedAdvice(serving uint64) string {
	what := "the replicas differ, and none is known to be wrong"
	if serving != 0 {
		what += fmt.Sprintf("; host %d serves", serving)
	}
	return fmt.Sprintf("%s: see %s, then discard one side with %s",
		what, p.Command("diff"), p.Command("rebuild", "--host HOST"))
}
