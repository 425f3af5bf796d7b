package monitor

import (
	"maps"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/doctor"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// digest is what a survey means for one scope.
type digest struct {
	counts   *tierqv1.QueueCounts
	findings []*tierqv1.FindingGroup
	cards    []*tierqv1.Card
	nextLoss []*tierqv1.NextLoss
	tenant   *tierqv1.Tenant // nil in the scope of all tenants, and with grants
}

// digest runs the doctor's checks, once for each scope.
func (s *survey) digest(sc scope) *digest {
	once, _ := s.digests.LoadOrStore(sc, sync.OnceValue(func() *digest { return s.examine(sc) }))
	return once.(func() *digest)()
}

func (s *survey) examine(sc scope) *digest {
	e := &doctor.Examination{AllTenants: sc.allTenants(), Brief: true, Now: s.at}
	s.examineHosts(e, sc)
	counts, forwards := &tierqv1.QueueCounts{}, forwarding{}
	visit := func(q *queueFigures, times int) {
		count(counts, q.stats, uint32(times))
		e.Times(times, func() {
			s.examineQueue(e, q.seenWith(sc.grants))
			e.Concerns(q.queue, q.stats)
		})
	}
	for _, q := range s.queues {
		if sc.covers(q) && (q.stats.Cold || !sc.onlyCold) {
			visit(q, 1)
		}
		if sc.covers(q) {
			forwards.add(q)
		}
	}
	s.examineShelved(sc, visit, forwards)
	relays := forwards.relays()
	for _, tenant := range slices.Sorted(maps.Keys(relays)) {
		s.examineLoops(e, tenant, relays[tenant], nil, sc.grants)
	}
	d := &digest{counts: counts, findings: e.Groups(), cards: e.Cards(), tenant: s.tenantIn(sc)}
	d.nextLoss, counts.AtRisk = e.Losses()
	for _, card := range d.cards {
		if card.Queue != nil {
			s.letterLinks().annotate(card.Queue, sc)
		}
	}
	if sc.onlyCold {
		d.findings, d.cards = ofQueues(d.findings), cardsOfQueues(d.cards)
	}
	return d
}

// ofQueues drops the findings that are about no queue.
func ofQueues(groups []*tierqv1.FindingGroup) []*tierqv1.FindingGroup {
	return slices.DeleteFunc(groups, func(g *tierqv1.FindingGroup) bool { return !doctor.AboutQueues(g) })
}

// cardsOfQueues drops the cards that have no finding about a queue.
func cardsOfQueues(cards []*tierqv1.Card) []*tierqv1.Card {
	return slices.DeleteFunc(cards, func(c *tierqv1.Card) bool {
		return !doctor.AboutQueues(c.Cause) && !slices.ContainsFunc(c.Effects, doctor.AboutQueues)
	})
}

func count(c *tierqv1.QueueCounts, q *tierqv1.QueueStats, times uint32) {
	if q.Cold {
		c.Cold += times
	}
	if len(q.Concerns) > 0 {
		c.WithConcerns += times
	}
	switch c.Total += times; q.State {
	case stopped:
		c.Stopped += times
	case readOnly:
		c.ReadOnly += times
	case oneDisk:
		c.OneDisk += times
	case unknown:
		c.Unknown += times
	}
}

// examineHosts checks what belongs to no queue, as far as `tierq doctor` can with the caller's token.
func (s *survey) examineHosts(e *doctor.Examination, sc scope) {
	status := proto.CloneOf(s.status)
	status.CatalogLeaderHost = catalogLeader(status)
	e.Fleet(status)
	for _, h := range status.Hosts {
		r := s.reports[h.Id]
		e.OpenFiles(h.Id, r.GetOpenFiles())
		if sc.operator {
			e.Warnings(h.Id, r.GetReading().GetWarnings())
		}
		if h.Alive && !h.Stalled() && r.Report == nil && r.missing != "" {
			e.Mute(h.Id, r.missing)
		}
	}
	if sc.operator && !sc.onlyCold {
		e.Hosts(s.members())
		e.Tenants(s.tenants(""))
	}
}

// tenantIn returns the tenant of a scope, or nil.
func (s *survey) tenantIn(sc scope) *tierqv1.Tenant {
	if id, _ := s.stamp.view.TenantID(sc.tenant); sc.allTenants() || id != sc.tenantID || sc.grants != "" {
		return nil
	}
	return append(s.tenants(sc.tenant), nil)[0]
}

// tenants returns the named tenant as this host has reported it, or all for "". A quota that holds on each host shows
// the greatest use.
func (s *survey) tenants(name string) (out []*tierqv1.Tenant) {
	byName := map[string]*tierqv1.Tenant{}
	for _, t := range s.reports[s.status.Host].GetTenants() {
		if name == "" || t.Name == name {
			byName[t.Name] = proto.CloneOf(t)
			out = append(out, byName[t.Name])
		}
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

// forwarding has the dead-letter queues of each queue that names one.
type forwarding map[catalog.QueueKey][]string

func (f forwarding) add(q *queueFigures) {
	key := catalog.QueueKey{Tenant: q.tenant, Name: q.queue.Name}
	for _, p := range q.parts {
		for _, g := range p.groups {
			if to := g.Config.GetDeadLetterQueue(); to != "" {
				f[key] = append(f[key], to)
			}
		}
	}
}

// relays returns the sorted names of each tenant's queues that both take dead letters and pass some on. No other queue
// is in a loop.
func (f forwarding) relays() map[string][]string {
	relays := map[string][]string{}
	for from, targets := range f {
		for _, name := range targets {
			if f[catalog.QueueKey{Tenant: from.Tenant, Name: name}] != nil {
				relays[from.Tenant] = append(relays[from.Tenant], name)
			}
		}
	}
	for tenant, names := range relays {
		slices.Sort(names)
		relays[tenant] = slices.Compact(names)
	}
	return relays
}

// examineLoops follows the dead letters of some queues of a tenant. fresh may be nil, or a newer look at one queue.
func (s *survey) examineLoops(e *doctor.Examination, tenant string, names []string, fresh *queueFigures,
	grants api.Grants) {
	groups := map[string][]*tierqv1.Group{}
	if fresh != nil {
		groups[fresh.queue.Name] = fresh.groups
	}
	e.Loops(tenant, names, func(name string) []*tierqv1.Group {
		if _, known := groups[name]; !known && grants.Show(name) {
			groups[name] = s.groupsNamed(tenant, name)
		}
		return groups[name]
	})
}
