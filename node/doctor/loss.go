package doctor

import (
	"fmt"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// NextLoss works out what the loss of each further host would cost a queue. Each partition gets a finding for each host
// whose loss stops something, and the queue is counted for Losses.
func (e *Examination) NextLoss(tenant string, q *tierqv1.Queue) {
	now := e.harmNow(q)
	for _, p := range q.Partitions {
		s := ofPartition(Partition{tenant, q.Name, p.Number})
		for _, r := range p.Replicas {
			if !e.alive[r.Host] {
				continue
			}
			c := e.costOf(q, p, r.Host)
			if !now.stops() && c.harm > now {
				e.risks.note(c)
			}
			if q.Replicas == 1 {
				continue // The finding about its copies says all.
			}
			if f := e.unless(c.harm == harmless, c.problem(), s.on(r.Host).because(e.lossCause(q, p, c))); f != nil {
				f.Detail = c.text(q)
			}
		}
	}
	e.risks.count(tenant, q, e.AllTenants, uint32(1+e.more))
}

// harmNow returns the harm that a queue's worst partition has suffered already.
func (e *Examination) harmNow(q *tierqv1.Queue) (worst harm) {
	for _, p := range q.Partitions {
		if e.StandsStill(p) {
			return noQuorum
		}
		if p.QuorumState == stateReadOnly {
			worst = max(worst, readOnly)
		}
		worst = max(worst, e.costOf(q, p, 0).harm)
	}
	return worst
}

// harm is what stops for longer than an election. A graver harm has a higher value.
type harm uint8

const (
	harmless harm = iota
	readOnly
	onlyCopyGone
	noFullReplica
	noQuorum
)

func (h harm) stops() bool { return h > readOnly }

// cost is what the loss of a host does to a partition.
type cost struct {
	harm         harm
	host         uint64
	left, voters int
}

// costOf judges a partition without the silent hosts and the cut links, and without host stops, which may be 0.
func (e *Examination) costOf(q *tierqv1.Queue, p *tierqv1.Partition, stops uint64) cost {
	return e.costAmong(e.alive, q, p, stops)
}

func (e *Examination) costAmong(alive map[uint64]bool, q *tierqv1.Queue, p *tierqv1.Partition, stops uint64) cost {
	v := e.cuts.best(p, alive, stops)
	c, full := cost{host: stops, left: v.left, voters: v.voters}, v.full
	switch {
	case c.left <= c.voters/2:
		c.harm = noQuorum
	case full == 0:
		c.harm = noFullReplica
	case p.DataCopies == 1 && stops == p.LeaderHost:
		c.harm = onlyCopyGone
	case full < 2 && q.GetOptions().GetDurability() == tierqv1.Durability_DURABILITY_STRICT:
		c.harm = readOnly
	}
	return c
}

func (c cost) problem() problem {
	switch {
	case c.harm == readOnly:
		return nextLossReadOnly
	case c.left < c.voters/2: // The quorum is gone with this host's vote too.
		return nextLossBelowQuorum
	}
	return nextLossStops
}

func (c cost) text(q *tierqv1.Queue) string {
	var what string
	switch c.harm {
	case harmless:
		return ""
	case readOnly:
		what = "is read-only because it is strict and one full replica is left: deliveries and acks continue"
	case onlyCopyGone:
		what = "is unavailable because that host has messages that no other has: it must come back"
	case noFullReplica:
		what = "is unavailable because no full replica is left"
	case noQuorum:
		what = fmt.Sprintf("is unavailable because %d of its %d voters are left, and %d are needed: nothing is "+
			"published or acked until one is back", c.left, c.voters, c.voters/2+1)
		if q.Replicas == 1 && c.voters == 1 {
			what = "is unavailable because that host has its only replica"
		}
	}
	return fmt.Sprintf("if host %d stops now, queue %s %s", c.host, q.Name, what)
}
