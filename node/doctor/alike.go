package doctor

import (
	"encoding/binary"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// Examples is how many findings of one kind a brief examination keeps.
const Examples = maxExamples

// Times counts each result of the checks that examine runs n times. One queue then stands for n queues that are alike:
// cold, with equal traits, equal copies and an equal AgeStep.
func (e *Examination) Times(n int, examine func()) {
	e.more = n - 1
	defer func() { e.more = 0 }()
	examine()
}

// AgeStep is equal for two ages of oldest messages that no check tells apart.
func AgeStep(age time.Duration) int { return int(min(age/unusedAfter, 1)) }

// AppendTraits appends all that the checks of a cold queue depend on, but for its leaders, copies and ages.
func AppendTraits(b []byte, q *tierqv1.Queue, groups []*tierqv1.Group) []byte {
	o := q.GetOptions()
	b = append(b, byte(o.GetMode()), byte(o.GetDurability()), bits(o.GetPaused(), q.Replicas == 1))
	for _, p := range q.Partitions {
		b = append(b, byte(len(p.Replicas)),
			bits(p.Full != "", p.UnmatchedLately, p.UnmatchedKept > 0, p.ClockAheadMs != 0, p.LostLately))
		for _, w := range p.ScheduleWarnings {
			b = append(b, w.Kind...)
		}
		for _, r := range p.Replicas {
			b = append(binary.AppendUvarint(b, r.Host), r.Role...)
		}
	}
	for _, g := range groups {
		b = append(binary.AppendUvarint(b, uint64(len(g.Partitions))), bits(
			g.Name == defaultGroup, hasSettled(g), g.Unfinished > 0, g.Unfinished >= unreadBacklog, g.Dead > 0,
			g.GetConfig().GetPaused(), g.Retrying > g.Unfinished, g.GetAccount().GetLookAheadFull()),
			bits(g.LostLately, g.Account.GetSuspects() > 0))
		// The time itself is a trait, because the finding about unhandled jobs begins while the queue is cold.
		b = binary.AppendUvarint(b, g.Account.GetUnhandledSinceUnixMs())
	}
	return b
}

// AppendStandingTraits is AppendTraits for what Standing checks.
func AppendStandingTraits(b []byte, st *tierqv1.CheckStatusResponse) []byte {
	for _, r := range st.GetReplicas() {
		b = append(append(b, r.Standing...), bits(r.Overdue))
	}
	return b
}

// bits packs up to eight flags.
func bits(flags ...bool) (b byte) {
	for i, set := range flags {
		if set {
			b |= 1 << i
		}
	}
	return b
}
