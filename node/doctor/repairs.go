package doctor

import (
	"fmt"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// repairs says which silent hosts will be repaired when, and why a repair cannot go on.
func (e *Examination) repairs(l *tierqv1.ListHostsResponse) {
	for _, r := range l.Repairs {
		p, text := repairFinding(r)
		if p == repairDone {
			text = "it is " + e.idleWord(r.Host) + ", and has no replica left" + retiredNote(l.Hosts, r.Host)
		}
		if r.Reason != "" {
			p, text = repairBlocked, text+"; some cannot be rebuilt: "+r.Reason
		}
		if f := e.find(p, ofHost(r.Host).because(e.silence(r.Host))); f != nil {
			f.Detail = text
		}
	}
	if len(l.Repairs) == 0 && l.RepairAfterMs > 0 {
		e.pass(repairDue)
	}
}

// retiredNote explains why `host list` still counts replicas on a repaired host.
func retiredNote(hosts []*tierqv1.FleetHost, host uint64) string {
	for _, h := range hosts {
		if h.Id == host && h.Replicas > 0 {
			return fmt.Sprintf(" in use: its %d replicas are retired, and it removes their data when it is back",
				h.Replicas)
		}
	}
	return ""
}

func repairFinding(r *tierqv1.HostRepair) (problem, string) {
	in := (time.Duration(r.InMs) * time.Millisecond).Round(time.Second)
	switch r.State {
	case "scheduled":
		return repairDue, fmt.Sprintf("its %d replicas are due for repair in %v, unless it returns", r.Replicas, in)
	case "paused":
		return repairPaused, fmt.Sprintf("its %d replicas stay in place for another %v, even if it is silent",
			r.Replicas, in)
	case "done":
		return repairDone, ""
	}
	return repairDue, fmt.Sprintf("its repair is due, and %d replicas are left on it", r.Replicas)
}

// layouts says that partitions are on their way to another layout.
func (e *Examination) layouts(l *tierqv1.ListHostsResponse) {
	if l.PartitionsChanging == 0 {
		return
	}
	if f := e.find(layoutChanging, subject{name: "(fleet)"}); f != nil {
		f.say("partitions that do not have their queue's layout yet: %d", l.PartitionsChanging)
	}
}
