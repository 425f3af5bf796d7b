package fleet

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/internal/assign"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

const (
	// lagEvery is how often the lag of the running shards is measured.
	lagEvery = time.Second
	// coldLagEvery is how often the cold shards are measured too. They gain no entries, so this only finds what was
	// lacking before this host's start.
	coldLagEvery = time.Minute
)

// StandbyStatus returns the last measurement of the standbys, which nobody may change; nil if the fleet has none.
func (m *Member) StandbyStatus() *tierqv1.StandbyStatus { return m.standbyStatus.Load() }

// MeasureStandbys measures how far the standby hosts are behind, in the background, until stop is called. Every host
// gets the reports of all replicas, so any host can measure the whole fleet without a call.
func (m *Member) MeasureStandbys() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		m.measureStandbys(ctx)
	}()
	return func() { cancel(); <-done }
}

func (m *Member) measureStandbys(ctx context.Context) {
	ticker := time.NewTicker(lagEvery)
	defer ticker.Stop()
	var meter lagMeter
	var nextCold time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		v, now := m.raft.Catalog(), time.Now()
		if !v.HasStandby() {
			meter, nextCold = lagMeter{}, time.Time{}
			m.standbyStatus.Store(nil)
			continue
		}
		shards := m.Active(v)
		if !now.Before(nextCold) {
			shards = v.Shards()
			if m.Uptime() >= startGrace { // The first reports have come.
				nextCold = now.Add(coldLagEvery)
			}
		}
		m.standbyStatus.Store(meter.measure(now, v, shards, m.position))
	}
}

// position is a positionFunc.
func (m *Member) position(shard uint64, r catalog.Replica) (applied, last uint64, known bool) {
	if r.HostID != m.id {
		report, ok := m.raft.Peers().Reported(r.HostID, shard)
		return report.Applied, report.LastIndex, ok && report.Replica == uint64(r.ID)
	}
	if note, ok := m.raft.Cold().Note(shard); ok {
		return note.Applied, note.LastIndex, true
	}
	marks, ok := m.raft.LogMarks(shard)
	return m.applied(shard, false), marks.Last, ok
}

// positionFunc returns a replica's applied index and the end of its log, if they are known.
type positionFunc func(shard uint64, r catalog.Replica) (applied, last uint64, known bool)

// lagMeter remembers since when each standby lacks entries. The zero value is ready to use.
type lagMeter struct {
	behind map[uint64]map[uint64]*assign.Lag // by shard and host; only replicas that were behind at the last look
	// counted is the catalog's version for which uncovered holds.
	counted   uint64
	uncovered uncovered
}

// uncovered counts the partitions without a replica on a standby.
type uncovered struct {
	partitions uint32
	example    catalog.Queue
}

// measure looks at the given shards, and at those that were behind at the last look.
func (l *lagMeter) measure(
	now time.Time, v *catalog.View, shards []uint64, position positionFunc,
) *tierqv1.StandbyStatus {
	if l.counted != v.Version() {
		l.counted, l.uncovered = v.Version(), countUncovered(v)
	}
	out := &tierqv1.StandbyStatus{
		UncoveredPartitions: l.uncovered.partitions,
		UncoveredTenant:     l.uncovered.example.Tenant, UncoveredQueue: l.uncovered.example.Name,
	}
	totals := map[uint64]*tierqv1.StandbyLag{}
	for _, h := range v.Hosts() {
		if v.Standby(h.ID) {
			totals[h.ID] = &tierqv1.StandbyLag{Host: h.ID}
			out.Hosts = append(out.Hosts, totals[h.ID])
		}
	}
	was := l.behind
	l.behind = map[uint64]map[uint64]*assign.Lag{}
	shards = slices.AppendSeq(slices.Clone(shards), maps.Keys(was))
	slices.Sort(shards)
	for _, shard := range slices.Compact(shards) {
		if p, ok := v.Placement(shard); ok && !p.Deleted && p.QueueID != 0 {
			l.measureShard(now, p, position, was[shard], totals)
		}
	}
	return out
}

// measureShard adds one shard's lag to the totals of its standbys.
func (l *lagMeter) measureShard(
	now time.Time, p catalog.Placement, position positionFunc, was map[uint64]*assign.Lag,
	totals map[uint64]*tierqv1.StandbyLag,
) {
	var committed uint64
	for _, r := range p.Replicas {
		if applied, _, known := position(p.Shard, r); known && storesMessages(r) {
			committed = max(committed, applied)
		}
	}
	for _, r := range p.Replicas {
		total := totals[r.HostID]
		if total == nil || !storesMessages(r) {
			continue
		}
		applied, last, known := position(p.Shard, r)
		has := max(applied, last)
		if !known {
			has = 0
		}
		if has >= committed {
			continue
		}
		lag := was[r.HostID]
		if lag == nil {
			lag = &assign.Lag{}
		}
		if l.behind[p.Shard] == nil {
			l.behind[p.Shard] = map[uint64]*assign.Lag{}
		}
		l.behind[p.Shard][r.HostID] = lag
		// An entry may have been committed just after the look before the one that has found it.
		age := lag.Take(now, queue.Index(committed), queue.Index(has)) + lagEvery
		total.LagMs = max(total.LagMs, uint64(age.Milliseconds()))
		if total.PartitionsBehind++; known {
			total.LagEntries += committed - has
		} else {
			total.PartitionsUnreported++
		}
	}
}

func storesMessages(r catalog.Replica) bool {
	return r.Birth != catalog.BirthWitness && !r.State.Gone()
}

func countUncovered(v *catalog.View) (out uncovered) {
	onStandby := func(r catalog.Replica) bool { return storesMessages(r) && v.Standby(r.HostID) }
	for p := range v.PlacementsFrom(catalog.FirstQueueShard) {
		if p.Deleted || slices.ContainsFunc(p.Replicas, onStandby) {
			continue
		}
		if out.partitions++; out.partitions == 1 {
			out.example, _ = v.QueueByID(p.QueueID)
		}
	}
	return out
}
