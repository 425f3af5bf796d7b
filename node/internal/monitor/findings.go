package monitor

import (
	"maps"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/node/doctor"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// digest is what a survey means for one scope.
type digest struct {
	counts   *tierqv1.QueueCounts
	findings []*tierqv1.FindingGroup
	nextLoss []*tierqv1.NextLoss
}

// digest runs the doctor's checks, once for each scope.
func (s *survey) digest(sc scope) *digest {
	once, _ := s.digests.LoadOrStore(sc, sync.OnceValue(func() *digest { return s.examine(sc) }))
	return once.(func() *digest)()
}

func (s *survey) examine(sc scope) *digest {
	e := &doctor.Examination{AllTenants: sc.allTenants(), Brief: true}
	s.examineHosts(e, sc)
	counts, byTenant := &tierqv1.QueueCounts{}, map[string][]*queueFigures{}
	for _, q := range s.queues {
		if sc.covers(q) {
			count(counts, q.stats.State)
			s.examineQueue(e, q)
			byTenant[q.tenant] = append(byTenant[q.tenant], q)
		}
	}
	for _, tenant := range slices.Sorted(maps.Keys(byTenant)) {
		examineLoops(e, byTenant[tenant], byTenant[tenant])
	}
	d := &digest{counts: counts, findings: e.Groups()}
	d.nextLoss, counts.AtRisk = e.Losses()
	return d
}

func count(c *tierqv1.QueueCounts, state tierqv1.QueueState) {
	switch c.Total++; state {
	case stopped:
		c.Stopped++
	case readOnly:
		c.ReadOnly++
	case oneDisk:
		c.OneDisk++
	case unknown:
		c.Unknown++
	}
}

// examineHosts checks what belongs to no queue, as far as `tierq doctor` can with the caller's token.
func (s *survey) examineHosts(e *doctor.Examination, sc scope) {
	status := proto.CloneOf(s.status)
	status.CatalogLeaderHost = catalogLeader(status)
	e.Fleet(status)
	for _, h := range status.Hosts {
		e.OpenFiles(h.Id, s.reports[h.Id].GetOpenFiles())
	}
	if sc.operator {
		e.Hosts(s.members())
		e.Tenants(s.tenants())
	}
}

// tenants returns the tenants that this host has reported. A quota that holds on each host shows the greatest use.
func (s *survey) tenants() (out []*tierqv1.Tenant) {
	byName := map[string]*tierqv1.Tenant{}
	for _, t := range s.reports[s.status.Host].GetTenants() {
		byName[t.Name] = proto.CloneOf(t)
		out = append(out, byName[t.Name])
	}
	raise := func(use, other *tierqv1.QuotaUse) {
		if use != nil {
			use.Used = max(use.Used, other.GetUsed())
		}
	}
	for _, r := range s.reports {
		for _, other := range r.GetTenants() {
			t := byName[other.Name]
			raise(t.GetGroups(), other.Groups)
			raise(t.GetLeases(), other.Leases)
			raise(t.GetStreams(), other.Streams)
		}
	}
	return out
}

func (s *survey) examineQueue(e *doctor.Examination, q *queueFigures) {
	e.Queue(q.tenant, q.queue, q.examinedGroups())
	e.Growths(q.tenant, q.queue.Name, s.growths(q.queue.Id))
	e.NextLoss(q.tenant, q.queue)
	for _, p := range q.parts {
		e.Standing(doctor.Partition{Tenant: q.tenant, Queue: q.queue.Name, Number: p.Number}, p.check)
	}
}

// examinedGroups leaves out a group that only seems to lack a partition: that partition has not reported, or the group
// is just being made or deleted.
func (q *queueFigures) examinedGroups() []*tierqv1.Group {
	if len(q.parts) == 1 || q.uneven {
		return q.groups
	}
	return slices.DeleteFunc(slices.Clone(q.groups), func(g *tierqv1.Group) bool {
		return len(g.Partitions) != len(q.parts)
	})
}

// growths returns what the catalog's leader has reported of a queue's growth. Without a leader this host tells.
func (s *survey) growths(queue uint64) []*tierqv1.Growth {
	driver := catalogLeader(s.status)
	if driver == 0 {
		driver = s.status.Host
	}
	if g := s.reports[driver].GetGrowths()[queue]; g != nil {
		return []*tierqv1.Growth{g}
	}
	return nil
}

// examineLoops follows the dead letters of some queues through all queues of their tenant.
func examineLoops(e *doctor.Examination, some, all []*queueFigures) {
	groups := make(map[string][]*tierqv1.Group, len(all))
	for _, q := range all {
		groups[q.queue.Name] = q.groups
	}
	names := make([]string, len(some))
	for i, q := range some {
		names[i], groups[q.queue.Name] = q.queue.Name, q.groups
	}
	e.Loops(some[0].tenant, names, func(queue string) []*tierqv1.Group { return groups[queue] })
}
