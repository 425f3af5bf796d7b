package doctor

import (
	"cmp"
	"slices"
	"strings"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// cause is what a finding follows from: some silent or stalled hosts, a fault, or a full queue. The zero value stands
// for no known cause. A finding gets a cause only if the cause suffices for it, so that a second fault keeps a card of
// its own.
type cause struct {
	hosts         uint64 // has a bit for each host, by its place in Examination.silent
	tenant, queue string
	fault         fault
}

const (
	// maxFullQueues is how many full queues get a card each. The others share one.
	maxFullQueues = 5
	codeQueueFull = "QUEUE_FULL"
)

// because adds the cause of a finding about the subject.
func (s subject) because(c cause) subject {
	s.cause = c
	return s
}

// Stalled runs check, whose calls of Check are about reads that wait for a leader of these partitions. No partition
// stands for the catalog.
func (e *Examination) Stalled(check func(), partitions ...*tierqv1.Partition) {
	if len(partitions) == 0 {
		e.stall = e.catalogStall
	}
	for _, p := range partitions {
		if p.Stale || !e.leads(p) {
			c := e.standstill(p)
			e.stall.hosts, e.stall.fault = e.stall.hosts|c.hosts, cmp.Or(e.stall.fault, c.fault)
		}
	}
	check()
	e.stall = cause{}
}

// silence returns no cause if the host is alive or unknown.
func (e *Examination) silence(host uint64) (c cause) {
	if i := slices.Index(e.silent, host); i >= 0 {
		c.hosts = 1 << min(i, 63)
	}
	return c
}

// outage is what the silent hosts take from a partition.
type outage struct {
	voters, full cause
	fullLeft     int
}

func (e *Examination) outageOf(p *tierqv1.Partition) (o outage) {
	if len(e.silent) == 0 {
		return o
	}
	for _, r := range p.Replicas {
		silent := e.silence(r.Host).hosts
		if r.Role != "non-voting" {
			o.voters.hosts |= silent
		}
		if isFull(r) {
			if o.full.hosts |= silent; silent == 0 {
				o.fullLeft++
			}
		}
	}
	return o
}

// lastCopy returns the silent hosts if they leave a partition fewer than two full replicas, or else the fault that
// keeps a full replica behind.
func (e *Examination) lastCopy(p *tierqv1.Partition) cause {
	if o := e.outageOf(p); o.fullLeft < 2 && o.full.hosts != 0 {
		return o.full
	}
	return e.faults.behindLeader(p)
}

// standstill returns the silent hosts that keep a partition from having a leader, as whyNoLeader tells.
func (e *Examination) standstill(p *tierqv1.Partition) cause {
	switch o := e.outageOf(p); {
	case o.voters.hosts == 0:
		return e.faults.cutAmong(p)
	case !Cuts(nil).HasQuorum(p, e.alive):
		return o.voters
	case e.cuts.HasQuorum(p, e.alive):
		return o.full
	}
	return cause{}
}

// catalogStandstill is standstill for the catalog, whose hosts are not known.
func (e *Examination) catalogStandstill(hosts []*tierqv1.Host) (c cause) {
	for _, h := range hosts {
		if 2*len(e.silent) >= len(hosts) || len(e.cuts) == 0 && h.Role == "full" {
			c.hosts |= e.silence(h.Id).hosts
		}
	}
	return c
}

// quorumCause returns the silent hosts that account for a partition's quorum state.
func (e *Examination) quorumCause(q *tierqv1.Queue, p *tierqv1.Partition) cause {
	switch p.QuorumState {
	case stateSoft:
		return cmp.Or(e.outageOf(p).full, e.faults.behindLeader(p))
	case stateElecting:
		return e.standstill(p)
	case stateReadOnly:
		if !Cuts(nil).HasQuorum(p, e.alive) {
			return e.standstill(p)
		}
		if q.GetOptions().GetDurability() == tierqv1.Durability_DURABILITY_STRICT {
			return e.lastCopy(p)
		}
		return e.faults.behindLeader(p)
	}
	return cause{}
}

// lossCause returns the silent hosts if the next loss would cost less with them, or else the fault that adds to the
// cost.
func (e *Examination) lossCause(q *tierqv1.Queue, p *tierqv1.Partition, c cost) cause {
	switch {
	case len(e.silent) > 0 && e.costAmong(e.everyone, q, p, c.host).harm < c.harm:
		return e.outageOf(p).voters
	case c.harm == onlyCopyGone:
		return e.lastCopy(p)
	case c.harm.stops() && len(e.cuts) > 0 && Cuts(nil).best(p, e.alive, c.host).quorum():
		return e.faults.cutAmong(p)
	}
	return cause{}
}

// moveCause returns the silent host whose silence has made a replica move.
func (e *Examination) moveCause(m *tierqv1.ReplicaMove) cause {
	if m.Why != "silent" && m.Why != "lost" {
		return cause{}
	}
	return e.silence(m.FromHost)
}

// replicaAnswer is a replica's part of an answer about its partition.
type replicaAnswer interface {
	GetHost() uint64
	GetError() string
}

// unanswered returns the hosts of the replicas that gave no answer, if all of these hosts are silent. If all
// replicas have answered, it returns a cut between them.
func unanswered[R replicaAnswer](e *Examination, replicas []R) (c cause) {
	for _, r := range replicas {
		silent := e.silence(r.GetHost()).hosts
		if c.hosts |= silent; r.GetError() != "" && silent == 0 {
			return cause{}
		}
	}
	for i, a := range replicas {
		for _, b := range replicas[:i] {
			c = cmp.Or(c, e.faults.cutBetween(a.GetHost(), b.GetHost()))
		}
	}
	return c
}

// fullQueue returns a queue as a cause, or no cause if enough other queues are one.
func (e *Examination) fullQueue(tenant, queue string) cause {
	c := cause{tenant: tenant, queue: queue}
	if !slices.Contains(e.full, c) {
		if len(e.full) == maxFullQueues || e.more > 0 {
			return cause{}
		}
		e.full = append(e.full, c)
	}
	return c
}

// fullness returns q as a cause if one of its partitions is full or nearly full.
func (e *Examination) fullness(tenant string, q *tierqv1.Queue) cause {
	if !slices.ContainsFunc(q.Partitions, func(p *tierqv1.Partition) bool { return p.Full != "" }) {
		return cause{}
	}
	return e.fullQueue(tenant, q.Name)
}

// scheduleCause returns the full queue if a partition refuses its schedule for lack of room.
func scheduleCause(p *tierqv1.Partition, full cause) cause {
	if !strings.Contains(p.ScheduleFault, " with "+codeQueueFull+": ") {
		return cause{}
	}
	return full
}

// parkedCause returns the dead-letter queue if it refuses letters for lack of room. parked may be nil.
func (e *Examination) parkedCause(tenant string, parked *tierqv1.ParkedExport) cause {
	if parked.GetName() != codeQueueFull {
		return cause{}
	}
	return e.fullQueue(tenant, parked.DeadLetterQueue)
}

// roots maps the cause of each finding to the cause of its card. Silent hosts that have an effect together are one
// cause, and a queue that was not found full is none.
func (e *Examination) roots() func(cause) cause {
	var sets []uint64 // of hosts; no two overlap
	for k := range e.piles {
		joined := k.hosts
		sets = slices.DeleteFunc(sets, func(set uint64) bool {
			if set&k.hosts != 0 {
				joined |= set
			}
			return set&k.hosts != 0
		})
		if joined != 0 {
			sets = append(sets, joined)
		}
	}
	return func(c cause) cause {
		if i := slices.IndexFunc(sets, func(set uint64) bool { return set&c.hosts != 0 }); i >= 0 {
			return cause{hosts: sets[i]}
		}
		if c.fault != (fault{}) || c.queue != "" && e.piles[pile{c, partitionFull}] != nil {
			return c
		}
		return cause{}
	}
}
