package main

import (
	"fmt"
	"slices"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// The words of check.proto.
const (
	verdictEqual       = "equal"
	verdictNotCompared = "not_compared"
	verdictDivergent   = "divergent"
	verdictUndecided   = "divergent_undecided"
	verdictFlawed      = "flawed"

	outcomeEqual     = "equal"
	outcomeWrong     = "wrong"
	outcomeDifferent = "different"

	standingQuarantined = "quarantined"
	standingDisputed    = "disputed"
	standingUnproven    = "unproven"
	standingFlawed      = "flawed"
)

// alarms says what is wrong with a partition now, and what to type. The status may be nil.
func (t target) alarms(st *tierqv1.CheckStatusResponse) []string {
	var quarantined []*tierqv1.ReplicaStanding
	var disputed, flawed bool
	var serving uint64
	for _, r := range st.GetReplicas() {
		if r.Standing == standingQuarantined {
			quarantined = append(quarantined, r)
		}
		disputed = disputed || r.Standing == standingDisputed && hasRival(st, r)
		flawed = flawed || r.Standing == standingFlawed
		if r.Serving {
			serving = r.Host
		}
	}
	if len(quarantined) > 0 && len(quarantined) == len(st.Replicas) {
		return []string{t.allWrongAdvice()}
	}
	var alarms []string
	for _, r := range quarantined {
		alarms = append(alarms, t.wrongAdvice(r.Host, r.Reason, r.Heal))
	}
	if disputed {
		alarms = append(alarms, t.undecidedAdvice(serving))
	}
	if flawed {
		alarms = append(alarms, flawedAdvice)
	}
	return alarms
}

// hasRival reports whether the other side of a dispute may still exist. A dispute outlasts the rival's rebuild until
// the next round, and the operator must not be told to give up the remaining side too.
func hasRival(st *tierqv1.CheckStatusResponse, side *tierqv1.ReplicaStanding) bool {
	return slices.ContainsFunc(st.Replicas, func(r *tierqv1.ReplicaStanding) bool {
		differed := ofReplica(st.Last.GetReplicas(), r.ReplicaId).GetOutcome() == outcomeDifferent
		return r != side && (r.Standing == standingDisputed || differed || r.Error != "")
	})
}

const flawedAdvice = "the replicas that serve have a bad record, and no rebuild helps: see RB-2 of the runbook"

func (t target) wrongAdvice(host uint64, reason string, heal bool) string {
	what := fmt.Sprintf("the replica on host %d is quarantined", host)
	if reason != "" {
		what += " (" + reason + ")"
	}
	if heal {
		return fmt.Sprintf("%s, and the fleet heals it: see %s and %s", what, t.command("diff"), t.command("watch"))
	}
	return fmt.Sprintf("%s, and waits for you: see %s, then run %s",
		what, t.command("diff"), t.command("rebuild", "--host", host))
}

func (t target) allWrongAdvice() string {
	return fmt.Sprintf("all full replicas are quarantined, so the partition stands still: see %s, "+
		"then restore a backup or run %s", t.command("diff"), t.command("release", "--host HOST"))
}

func (t target) undecidedAdvice(serving uint64) string {
	what := "the replicas differ, and none is known to be wrong"
	if serving != 0 {
		what += fmt.Sprintf("; host %d serves", serving)
	}
	return fmt.Sprintf("%s: see %s, then give up one side with %s",
		what, t.command("diff"), t.command("rebuild", "--host HOST"))
}

// ofReplica returns a replica's element of a list, or nil.
func ofReplica[R interface{ GetReplicaId() uint64 }](list []R, id uint64) (none R) {
	for _, r := range list {
		if r.GetReplicaId() == id {
			return r
		}
	}
	return none
}

// timeCell is a time for a table; 0 gives an empty cell.
func timeCell(unixMs uint64) string {
	if unixMs == 0 {
		return ""
	}
	return cell(time.UnixMilli(int64(unixMs)))
}
