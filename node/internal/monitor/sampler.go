package monitor

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/history"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// KeepHistory starts the sampler, which runs until Close. Call it at most once, before the Monitor serves.
func (m *Monitor) KeepHistory() {
	m.history = history.New(history.MaxBytes)
	m.sampler.Go(func() {
		// Hosts that sample at the same multiples of wall time share each other's reports.
		first := time.NewTimer(time.Until(time.Now().Truncate(history.Step).Add(history.Step)))
		defer first.Stop()
		ticker := time.NewTicker(history.Step)
		defer ticker.Stop()
		for {
			select {
			case <-m.ctx.Done():
				return
			case <-first.C:
				ticker.Reset(history.Step)
				m.Sample(time.Now())
			case <-ticker.C:
				m.Sample(time.Now())
			}
		}
	})
}

// Sample adds the step of a time to the history, from a recent survey. It needs KeepHistory.
func (m *Monitor) Sample(at time.Time) {
	// A host that has not joined its fleet yet knows no queues, which is not the same as none.
	if s, err := m.surveyor.recentSums(m.ctx); err == nil && s.stamp.view.Version() > 0 {
		all := samples(s.stamp.view, s.queues)
		if s.cold != nil {
			s.addShelved(all, m.history.Keys(history.Queue))
		}
		m.history.Add(at, all)
	}
}

// maxColdHistories bounds the cold queues whose history goes on.
const maxColdHistories = 2000

// addShelved adds the queues that the survey has left out to the sums. Of the queues that have a history, the newest
// keep it for their first cold hour.
func (s *survey) addShelved(all map[history.Key]history.Sample, kept []history.Key) {
	v, whole, totals := s.stamp.view, history.Key{Kind: history.Fleet}, s.shelvedTotals()
	for _, name := range v.Owners() {
		sample := history.Sample{Waiting: history.Unknown, OldestAgeSeconds: history.Unknown}
		if t, known := totals[name]; known {
			sample = history.Sample{Waiting: float32(t.Waiting), OldestAgeSeconds: float32(t.Oldest.Seconds())}
		}
		id, _ := v.TenantID(name)
		tenant := tenantKey(name, id)
		all[tenant], all[whole] = plus(all[tenant], sample), plus(all[whole], sample)
	}
	room := maxColdHistories
	for _, key := range slices.Backward(kept) {
		row := s.cold.shelf.get(key.ID)
		recent := func(p shelvedPart) bool { return s.at.Sub(p.at) < time.Hour }
		if s.byID[key.ID] == nil && row != nil && row.known && room > 0 && slices.ContainsFunc(row.parts, recent) {
			all[key] = history.Sample{Waiting: float32(row.waiting), OldestAgeSeconds: float32(row.age(s.at).Seconds())}
			room--
		}
	}
}

// samples returns the figures of each queue, and the sums for each tenant and the fleet.
func samples(v *catalog.View, queues []*queueFigures) map[history.Key]history.Sample {
	whole := history.Key{Kind: history.Fleet}
	out := map[history.Key]history.Sample{whole: {}, tenantKey(catalog.DefaultTenant, 0): {}}
	for _, t := range v.Tenants() {
		id, _ := v.TenantID(t.Name)
		out[tenantKey(t.Name, id)] = history.Sample{}
	}
	for _, q := range queues {
		sample, tenant := sampleOf(q.stats.Load), tenantKey(q.tenant, q.tenantID)
		out[history.Key{Kind: history.Queue, ID: q.queue.Id}] = sample
		if q.young && q.stats.Load != nil && sample.InPerSecond == history.Unknown {
			// Otherwise each new queue would tear a hole into the rates of its tenant and the fleet.
			sample.InPerSecond, sample.OutPerSecond, sample.AgainPerSecond = 0, 0, 0
		}
		out[tenant], out[whole] = plus(out[tenant], sample), plus(out[whole], sample)
	}
	return out
}

// tenantKey goes by the name for an owner of queues without a record, whose id is the default tenant's.
func tenantKey(name string, id uint64) history.Key {
	if id == 0 && name != catalog.DefaultTenant {
		id = hashOf(name) | 1<<63
	}
	return history.Key{Kind: history.Tenant, ID: id}
}

func sampleOf(l *tierqv1.QueueLoad) history.Sample {
	s := history.UnknownSample()
	if l == nil {
		return s
	}
	s.Waiting = float32(l.Waiting)
	if l.OldestAgeMs != nil {
		s.OldestAgeSeconds = float32(*l.OldestAgeMs) / 1000
	}
	if l.InPerSecond != nil {
		s.InPerSecond, s.OutPerSecond = float32(l.GetInPerSecond()), float32(l.GetOutPerSecond())
		s.AgainPerSecond = float32(l.GetAgainPerSecond())
	}
	return s
}

// plus adds two samples, and takes the greater age. A figure is unknown if it is so in either.
func plus(a, b history.Sample) history.Sample {
	known := func(x, y, result float32) float32 {
		if x == history.Unknown || y == history.Unknown {
			return history.Unknown
		}
		return result
	}
	sum := func(x, y float32) float32 { return known(x, y, x+y) }
	return history.Sample{
		InPerSecond: sum(a.InPerSecond, b.InPerSecond), OutPerSecond: sum(a.OutPerSecond, b.OutPerSecond),
		AgainPerSecond: sum(a.AgainPerSecond, b.AgainPerSecond), Waiting: sum(a.Waiting, b.Waiting),
		OldestAgeSeconds: known(a.OldestAgeSeconds, b.OldestAgeSeconds, max(a.OldestAgeSeconds, b.OldestAgeSeconds)),
	}
}

// GetHistory implements api.Monitor.
func (m *Monitor) GetHistory(ctx context.Context, r *tierqv1.GetHistoryRequest) (*tierqv1.GetHistoryResponse, error) {
	key, err := m.historyKey(ctx, r)
	if err != nil {
		return nil, err
	}
	out := &tierqv1.GetHistoryResponse{StepMs: uint32(history.Step.Milliseconds())}
	if m.history == nil {
		out.NotKept = "the host keeps no history, because its configuration has no_console"
		return out, nil
	}
	s := m.history.Read(key)
	if key.Kind != history.Queue && api.RightsOf(ctx).Grants != "" {
		s = m.grantedHistory(ctx)
	}
	if s.NoRoom {
		out.NotKept = fmt.Sprintf("the host's %d MiB for history are used up by older queues", history.MaxBytes>>20)
	}
	if q, ok := m.host.Raft.Catalog().QueueByID(key.ID); ok && key.Kind == history.Queue && len(s.Waiting) == 0 &&
		m.host.Member.QueueRests(q) {
		out.NotKept = "the queue is cold, and its history begins with its next use"
	}
	out.FirstUnixMs, out.Waiting, out.OldestAgeSeconds = unixMs(s.First), s.Waiting, s.OldestAgeSeconds
	out.InPerSecond, out.OutPerSecond, out.AgainPerSecond = s.InPerSecond, s.OutPerSecond, s.AgainPerSecond
	return out, nil
}

func (m *Monitor) historyKey(ctx context.Context, r *tierqv1.GetHistoryRequest) (history.Key, error) {
	if r.GetQueue() != "" && r.GetAllTenants() {
		return history.Key{}, code.New(code.InvalidArgument, "all_tenants: it excludes queue: set only one")
	}
	if r.GetQueue() != "" {
		q, err := m.queue(ctx, r.GetQueue())
		return history.Key{Kind: history.Queue, ID: q.ID}, err
	}
	sc, err := m.scopeOf(ctx, r.GetAllTenants())
	if sc.allTenants() {
		return history.Key{Kind: history.Fleet}, err
	}
	return tenantKey(sc.tenant, sc.tenantID), err
}
