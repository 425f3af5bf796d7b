package doctor

import (
	"fmt"
	"slices"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// clockTie names every host if no clock agrees with most of the others, and returns whether that is so. A tie in which
// a host has refused its own clock is decided.
func (e *Examination) clockTie(hosts []*tierqv1.FleetHost) bool {
	hosts = slices.DeleteFunc(slices.Clone(hosts), func(h *tierqv1.FleetHost) bool { return !h.ClockKnown })
	details := make([]string, len(hosts))
	for i, h := range hosts {
		votes := 0
		for _, other := range hosts {
			off, side := time.Duration(h.ClockOffsetMs-other.ClockOffsetMs)*time.Millisecond, "ahead of"
			if off.Abs() <= clockAgreement {
				votes++
				continue
			}
			if off < 0 {
				side = "behind"
			}
			details[i] = fmt.Sprintf("%v %s that of host %d", off.Abs().Round(100*time.Millisecond), side, other.Id)
		}
		if h.ClockRefused || 2*votes > len(hosts) {
			return false
		}
	}
	for i, h := range hosts {
		if f := e.find(clocksTied, ofHost(h.Id)); f != nil {
			f.say("its clock is %s, and no majority says which is right: check both", details[i])
		}
	}
	return true
}

// partitionClock warns of a partition whose clock is ahead of the hosts'.
func (e *Examination) partitionClock(s subject, p *tierqv1.Partition) {
	if p.ClockAheadMs == 0 {
		return
	}
	if f := e.find(partitionAhead, s); f != nil {
		f.say("its clock is %v ahead of the hosts', and the gap shrinks by 6 minutes an hour",
			(time.Duration(p.ClockAheadMs) * time.Millisecond).Round(time.Second))
	}
}
