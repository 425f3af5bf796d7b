package monitor

import (
	"cmp"
	"context"
	"hash/maphash"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/internal/fleet"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

const (
	// surveyPause is the share of a survey's reuse that passes at least before the next survey, however fast the fleet
	// changes.
	surveyPause = 20
	// queuePause is the least time between two surveys of one queue.
	queuePause = 100 * time.Millisecond
	// forSums stands for the id of a queue in a survey for sums.
	forSums = math.MaxUint64
)

// survey is the merged reports on all queues, or on one.
type survey struct {
	stamp stamp
	at    time.Time
	reuse time.Duration
	// shards counts those that the survey covers.
	shards int
	// onlySums says that the survey has left out cold queues at which consumers wait.
	onlySums bool

	testimony
	status *tierqv1.FleetStatusResponse
	queues []*queueFigures // by tenant and name; without the cold ones at which no consumer waits
	byID   map[uint64]*queueFigures
	// mergeQueue returns any queue of the catalog, without rates and sums.
	mergeQueue func(catalog.Queue) *queueFigures
	// members returns what only an operator is told of the hosts.
	members func() *tierqv1.ListHostsResponse
	// digests holds a func() *digest for each scope that was asked for.
	digests sync.Map
	// links is set by letterLinks.
	links   letterLinks
	linking sync.Once
}

// surveyor takes this host's surveys.
type surveyor struct {
	host     *Host
	reporter *reporter
	flights  flights[*survey]
	last     atomic.Pointer[survey] // of all queues
	leaders  leaderWatch
	meter    meter
	shelf    shelf
	stocker  *stocker
	transits transits
}

func newSurveyor(ctx context.Context, h *Host, r *reporter) *surveyor {
	s := &surveyor{
		host: h, reporter: r, flights: flights[*survey]{ctx: ctx}, leaders: leaderWatch{seed: maphash.MakeSeed()},
	}
	s.stocker = &stocker{ctx: ctx, host: h, shelf: &s.shelf, ask: s.askAbout, seed: maphash.MakeSeed()}
	return s
}

func (s *surveyor) stamp() stamp {
	now := s.host.stamp()
	now.farLeaders = s.leaders.hash(s.host, now.view)
	return now
}

// recent returns a survey of all queues that is recent, and fits the catalog, the leaders and the silent hosts of now.
func (s *surveyor) recent(ctx context.Context) (*survey, error) { return s.recentOf(ctx, allQueues) }

// recentSums is recent for the history and the metrics. Those count no consumers, so the shelf serves for all cold
// queues. Merging thousands of them every few seconds would hold up the calls of the running queues.
func (s *surveyor) recentSums(ctx context.Context) (*survey, error) {
	if !s.host.Raft.Cold().On() {
		return s.recent(ctx)
	}
	return s.recentOf(ctx, forSums)
}

func (s *surveyor) recentOf(ctx context.Context, kind uint64) (*survey, error) {
	now, last := s.stamp(), s.last.Load()
	fits := func(v *survey) bool {
		return v.stamp == now && time.Since(v.at) < v.reuse && (kind == forSums || !v.onlySums)
	}
	if last != nil && fits(last) {
		return last, nil
	}
	var pause time.Duration
	if last != nil {
		pause = reuseFor(last.shards) / surveyPause
	}
	return s.flights.fresh(ctx, kind, pause, fits, func() *survey { return s.ofAll(kind) })
}

func (s *surveyor) ofAll(kind uint64) *survey {
	out := &survey{stamp: s.stamp(), at: time.Now(), reuse: minReuse}
	v := out.stamp.view
	var hosts []uint64
	for _, h := range v.Hosts() {
		hosts = append(hosts, h.ID)
	}
	reports := s.gather(hosts, allQueues)
	if s.host.Raft.Cold().On() {
		warm := s.host.Member.Active(v)
		s.stocker.follow(out.stamp, warm)
		out.cold = newColdSide(s, reports, out.at)
		active := slices.Clone(warm)
		if out.onlySums = kind == forSums && len(out.cold.waiting) > 0; !out.onlySums {
			active = slices.AppendSeq(active, maps.Keys(out.cold.waiting))
		}
		out.shards = len(active)
		s.fill(out, queuesOf(v, active), reports)
		s.transits.keepOnly(out.at)
	} else {
		out.shards = v.ShardCount()
		s.fill(out, v.AllQueues(), reports)
	}
	s.meter.keepOnly(out.queues, out.at)
	// After a change, copies and homes take a moment to settle, and other hosts may not have seen the change yet.
	if last := s.last.Load(); last == nil || last.stamp == out.stamp {
		out.reuse = reuseFor(out.shards)
	}
	out.members = sync.OnceValue(func() *tierqv1.ListHostsResponse {
		return (&fleet.Hosts{Leaders: s.host.Leaders}).HostsIn(v).Proto()
	})
	s.last.Store(out)
	return out
}

// queuesOf returns the queues of some shards, and those that grow, by tenant and name.
func queuesOf(v *catalog.View, shards []uint64) (queues []catalog.Queue) {
	for _, g := range v.Growths() {
		shards = append(shards, g.Shards...)
	}
	for _, shard := range shards {
		if q, ok := v.QueueOfShard(shard); ok && q.Tenant != catalog.StagingTenant {
			queues = append(queues, q)
		}
	}
	slices.SortFunc(queues, func(a, b catalog.Queue) int {
		return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Name, b.Name))
	})
	return slices.CompactFunc(queues, func(a, b catalog.Queue) bool { return a.ID == b.ID })
}

// ofQueue returns a survey of one queue whose reports were all made after the call. The survey has no queue if the
// queue was deleted meanwhile.
func (s *surveyor) ofQueue(ctx context.Context, id uint64) (*survey, error) {
	return s.flights.fresh(ctx, id, queuePause, nil, func() *survey {
		v := s.host.Raft.Catalog()
		out := &survey{stamp: stamp{view: v}, at: time.Now()}
		if q, ok := v.QueueByID(id); ok {
			reports := s.gather(s.hostsOf(v, q), id)
			if s.host.Raft.Cold().On() {
				out.cold = newColdSide(s, reports, out.at)
			}
			s.fill(out, []catalog.Queue{q}, reports)
		}
		return out
	})
}

// hostsOf returns the hosts of a queue's replicas, and the host that drives its growth.
func (s *surveyor) hostsOf(v *catalog.View, q catalog.Queue) (hosts []uint64) {
	for _, p := range fleet.Describe(v, q, s.host.Member.Leader).Partitions {
		for _, r := range p.Replicas {
			hosts = append(hosts, r.Host)
		}
	}
	if _, grows := v.Growth(q.ID); grows {
		if _, leader, _, ok := s.host.Raft.Leader(catalog.ShardID); ok {
			hosts = append(hosts, leader)
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// fill merges the reports with what this host knows now, after the wait for them. It takes no lock of a replica, so a
// replica that hangs costs only its host's report.
func (s *surveyor) fill(out *survey, queues []catalog.Queue, reports map[uint64]report) {
	v, checks := out.stamp.view, s.host.Checks()
	out.status = s.host.Status().Proto()
	cold := out.cold
	out.testimony = newTestimony(out.status.Hosts, reports)
	out.cold, out.byID = cold, make(map[uint64]*queueFigures, len(queues))
	out.mergeQueue = func(q catalog.Queue) *queueFigures {
		figures := out.merge(fleet.Describe(v, q, s.host.Member.Leader).Proto(), checks)
		figures.tenant = q.Tenant
		figures.tenantID, _ = v.TenantID(q.Tenant)
		return figures
	}
	for _, q := range queues {
		figures := out.mergeQueue(q)
		s.meter.observe(figures, out.at)
		figures.sum()
		out.queues, out.byID[q.ID] = append(out.queues, figures), figures
	}
}
