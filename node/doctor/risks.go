package doctor

import (
	"cmp"
	"slices"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// Losses returns for each host that is alive, by id, how many of the queues given to NextLoss would stand still or
// become read-only if that host stopped. atRisk is the number of queues that count for any host.
//
// A queue counts once for a host, by its worst partition. A queue that stands still already does not count, and a
// queue that is read-only already counts only if it would stand still. The examples begin with those that would.
func (e *Examination) Losses() (losses []*tierqv1.NextLoss, atRisk uint32) {
	for _, h := range e.risks.hosts {
		losses = append(losses, &tierqv1.NextLoss{
			Host: h.id, Stopped: h.stopped.count, ReadOnly: h.readOnly.count,
			Examples: examples(slices.Concat(h.stopped.first, h.readOnly.first)),
		})
	}
	return losses, e.risks.queues
}

// risks sums the costs of partitions up to counts of queues.
type risks struct {
	hosts  []hostRisk // the hosts that are alive, by id
	queues uint32
	noted  bool // the queue at hand has a cost
}

type hostRisk struct {
	id                uint64
	worst             cost // for the queue at hand
	stopped, readOnly harmedQueues
}

type harmedQueues struct {
	count uint32
	first []Finding
}

func newRisks(hosts []*tierqv1.Host) (r risks) {
	for _, h := range hosts {
		if h.Works() {
			r.hosts = append(r.hosts, hostRisk{id: h.Id})
		}
	}
	slices.SortFunc(r.hosts, func(a, b hostRisk) int { return cmp.Compare(a.id, b.id) })
	return r
}

// note takes the cost of one partition of the queue at hand.
func (r *risks) note(c cost) {
	for i := range r.hosts {
		if h := &r.hosts[i]; h.id == c.host && c.harm > h.worst.harm {
			h.worst, r.noted = c, true
		}
	}
}

// count ends the queue at hand.
func (r *risks) count(tenant string, q *tierqv1.Queue, allTenants bool, times uint32) {
	if !r.noted {
		return
	}
	r.queues, r.noted = r.queues+times, false
	for i := range r.hosts {
		h := &r.hosts[i]
		if h.worst.harm == harmless {
			continue
		}
		harmed := &h.readOnly
		if h.worst.harm.stops() {
			harmed = &h.stopped
		}
		if harmed.count += times; len(harmed.first) < maxExamples {
			harmed.first = append(harmed.first, Finding{
				Subject: ofQueue(tenant, q.Name).text(allTenants), Detail: h.worst.text(q),
				Tenant: tenant, Queue: q.Name, Host: h.id,
			})
		}
		h.worst = cost{}
	}
}
