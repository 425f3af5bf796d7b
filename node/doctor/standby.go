package doctor

import (
	"fmt"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// standbyLagLimit is the lag from which a standby is reported. The alert TierQStandbyBehind has the same bound.
const standbyLagLimit = 10 * time.Second

// standbys warns if the loss of all other hosts would cost more than a few seconds of writes, or whole partitions. s is
// nil if the fleet has no standby.
func (e *Examination) standbys(s *tierqv1.StandbyStatus) {
	if s == nil {
		return
	}
	for _, h := range s.Hosts {
		lag := time.Duration(h.LagMs) * time.Millisecond
		who := ofHost(h.Host)
		if !e.alive[h.Host] {
			who = who.because(e.silence(h.Host))
		}
		if f := e.unless(lag < standbyLagLimit, standbyBehind, who); f != nil {
			f.say("the loss of the other hosts would cost %s (RB-29)", standbyCost(h, lag.Round(time.Second)))
		}
	}
	if f := e.unless(s.UncoveredPartitions == 0, standbyUncovered, subject{name: "standby"}); f != nil {
		f.say("partitions without a replica on a standby: %d, for example in %s/%s: the loss of the other hosts would "+
			"lose them whole (RB-29)", s.UncoveredPartitions, s.UncoveredTenant, s.UncoveredQueue)
	}
}

// standbyCost says what a standby lacks.
func standbyCost(h *tierqv1.StandbyLag, lag time.Duration) string {
	if h.PartitionsUnreported > 0 {
		return fmt.Sprintf("the writes of the last %v or more; partitions that this standby has not reported: %d",
			lag, h.PartitionsUnreported)
	}
	return fmt.Sprintf("the writes of the last %v; log entries that this standby lacks: %d; partitions: %d",
		lag, h.LagEntries, h.PartitionsBehind)
}
