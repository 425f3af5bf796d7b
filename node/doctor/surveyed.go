package doctor

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// maxConcerned is how many queues get a card for their concerns alone.
const maxConcerned = 5

// concern is one of QueueStats.concerns.
type concern struct{ name, level string }

// ownConcerns are the concerns that no check finds, the gravest first.
var ownConcerns = []concern{
	{"read-only", Urgent}, {"dead", Warn}, {"no-consumer", Warn}, {"in-flight-limit", Warn}, {"paused", Note},
}

// rankOf returns the place of a concern in ownConcerns, or -1.
func rankOf(name string) int {
	return slices.IndexFunc(ownConcerns, func(c concern) bool { return c.name == name })
}

// Concerns puts a queue's concerns on a card, except those that a finding tells of. Call Queue first. Concerns are no
// findings, so only Cards returns them.
func (e *Examination) Concerns(q *tierqv1.Queue, stats *tierqv1.QueueStats) {
	told := func(name string) bool {
		switch name {
		case "read-only": // Otherwise a disk is nearly full.
			return slices.ContainsFunc(q.Partitions, func(p *tierqv1.Partition) bool {
				return p.QuorumState == stateReadOnly
			})
		case "no-consumer":
			return stats.State == tierqv1.QueueState_QUEUE_STATE_STOPPED
		}
		return rankOf(name) < 0
	}
	gravest := slices.IndexFunc(stats.Concerns, func(name string) bool { return !told(name) })
	if gravest < 0 || e.more > 0 {
		return
	}
	untold := func() *tierqv1.QueueStats {
		own := proto.CloneOf(stats)
		own.Concerns = slices.DeleteFunc(own.Concerns, told)
		return own
	}
	if e.piles[pile{cause{tenant: stats.Tenant, queue: stats.Name}, partitionFull}] != nil {
		e.fullConcerns = append(e.fullConcerns, untold())
		return
	}
	rank := rankOf(stats.Concerns[gravest])
	at, _ := slices.BinarySearchFunc(e.concerns, stats, func(kept, q *tierqv1.QueueStats) int {
		return cmp.Or(rankOf(kept.Concerns[0])-rank, cmp.Compare(kept.Tenant, q.Tenant), cmp.Compare(kept.Name, q.Name))
	})
	if at < maxConcerned {
		e.concerns = slices.Insert(e.concerns[:min(len(e.concerns), maxConcerned-1)], at, untold())
	}
}

// Mute makes a card for a host that is alive, and has given a survey no report. Only Cards returns it.
func (e *Examination) Mute(host uint64, why string) {
	f := Finding{Subject: ofHost(host).text(false), Detail: why, Host: host}
	e.surveyed = append(e.surveyed, entry{level: Warn, group: &tierqv1.FindingGroup{
		Check: "reports", Result: Warn, Count: 1, Examples: []*tierqv1.Finding{f.message()},
		Title:  fmt.Sprintf("Host %d runs, but gives no report", host),
		Remedy: "Metrics that only this host has are missing. The reason is: " + validText(why) + ".",
	}})
}

// Cold takes the findings about cold queues from an overview that was asked for only those.
func (e *Examination) Cold(o *tierqv1.OverviewResponse) {
	before := len(e.findings)
	for _, g := range o.Findings {
		for _, f := range g.Examples {
			e.Check(g.Check, f.Subject, false, g.Result, "%s", f.Detail)
		}
		if more := int(g.Count) - len(g.Examples); more > 0 {
			e.Check(g.Check, fmt.Sprintf("%d more", more), false, g.Result, "of cold queues: %s", g.Title)
		}
	}
	for i := before; i < len(e.findings); i++ {
		e.findings[i].surveyed = len(o.Cards) > 0 // An older host makes no cards.
	}
	for _, card := range o.Cards {
		e.takeCold(card)
	}
}

// takeCold puts a survey's findings under this examination's own card of the same hosts.
func (e *Examination) takeCold(card *tierqv1.Card) {
	var c cause
	switch check := card.GetCause().GetCheck(); check {
	case problems[hostSilent].check, problems[diskStalled].check, problems[hostsCutApart].check:
		for _, f := range card.Cause.Examples {
			if check != problems[hostsCutApart].check {
				c.hosts |= e.silence(f.Host).hosts
			}
			for _, own := range e.findings {
				if own.Check == check && own.Subject == f.Subject {
					c.fault = own.names.cause.fault
				}
			}
		}
	}
	for _, g := range append([]*tierqv1.FindingGroup{card.Cause}, card.Effects...) {
		if !AboutQueues(g) {
			continue
		}
		cold, level := proto.CloneOf(g), card.Level
		if cold.Title += " (cold)"; g.Result != Fail && level == Fail {
			level = g.Result
		}
		e.surveyed = append(e.surveyed, entry{cause: c, level: level, group: cold})
	}
}

// AboutQueues reports whether a group of findings, which may be nil, is about queues.
func AboutQueues(g *tierqv1.FindingGroup) bool {
	return len(g.GetExamples()) > 0 && g.Examples[0].Queue != ""
}
