package partition

import (
	"fmt"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/queue"
)

// maxInFlight is the greatest limit that queue.GroupConfig takes.
const maxInFlight = 10_000_000

// named returns the partition's queue and number, as the commands name them.
func (p *Partition) named() (catalog.Queue, uint32) {
	q, _ := p.fleet.View().QueueOfShard(p.shard)
	return q, p.fleet.Placement(p.shard).Partition
}

func (p *Partition) delayedAdvice(a queue.Address) string {
	q, n := p.named()
	return fmt.Sprintf("%s makes it due now, and %s removes it",
		advice.In(q.Tenant, "tierq delayed reschedule %s %d --delay 1ms --partition %d", q.Name, uint64(a), n),
		advice.In(q.Tenant, "tierq delayed cancel %s %d --partition %d", q.Name, uint64(a), n))
}

func (p *Partition) redriveAdvice(group string, a queue.Address) string {
	q, n := p.named()
	return advice.In(q.Tenant, "tierq dead redrive %s %d --group %s --partition %d", q.Name, uint64(a), group, n)
}

func (p *Partition) retryAdvice(group string, a queue.Address) string {
	q, n := p.named()
	return advice.In(q.Tenant, "tierq message retry %s %d --group %s --partition %d", q.Name, uint64(a), group, n)
}

func (p *Partition) liftAdvice(group string, key []byte, more ...string) string {
	q, _ := p.named()
	return advice.In(q.Tenant, "tierq group lift %s %s %s", q.Name, group, append(advice.Hold(key), more...))
}

func (p *Partition) holdsAdvice(group string) string {
	q, _ := p.named()
	return advice.In(q.Tenant, "tierq group holds %s %s", q.Name, group)
}

func (p *Partition) resumeQueueAdvice() string {
	q, _ := p.named()
	return advice.In(q.Tenant, "tierq queue resume %s", q.Name)
}

func (p *Partition) resumeGroupAdvice(group string) string {
	q, _ := p.named()
	return advice.In(q.Tenant, "tierq group resume %s %s", q.Name, group)
}

func (p *Partition) inFlightAdvice(group string, leased int) string {
	q, _ := p.named()
	return advice.In(q.Tenant, "tierq group configure %s %s --max-in-flight %d", q.Name, group, min(2*leased,
		maxInFlight))
}

// orMoved completes the ways in which a message may have finished. A partition does not remember which letters it has
// moved.
func (x *explainer) orMoved() string {
	to := x.group.Config.DeadLetterQueue
	switch {
	case x.group.Counters.Exported == 0:
		return ""
	case to == "":
		return "; or it was dead-lettered, and moved to the group's former dead-letter queue"
	}
	q, _ := x.p.named()
	return fmt.Sprintf("; or it was dead-lettered, and moved to the dead-letter queue %s: %s shows the dead letters "+
		"there",
		x.grants.Name(to), advice.In(q.Tenant, "tierq dead list %s --group %s --moved", q.Name, x.group.Name))
}
