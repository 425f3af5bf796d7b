package monitor

import (
	"context"
	"slices"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/history"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// seenWith returns the figures from which findings may be worded: parked letters name no hidden queue.
func (q *queueFigures) seenWith(grants api.Grants) *queueFigures {
	if grants == "" || !inGroup(func(g groupFigures) bool { return g.Parked != nil })(q) {
		return q
	}
	seen := *q
	seen.groups = slices.Clone(q.groups)
	for i, g := range q.groups {
		seen.groups[i] = api.Hidden(grants, g)
	}
	return &seen
}

// grantedHistory adds up the kept histories of the queues that the caller may see.
func (m *Monitor) grantedHistory(ctx context.Context) (sum history.Series) {
	grants := api.RightsOf(ctx).Grants
	var steps []history.Sample // newest first
	for q := range m.host.Raft.Catalog().QueuesFrom(tenantOf(ctx), "") {
		if !grants.Show(q.Name) {
			continue
		}
		s := m.history.Read(history.Key{Kind: history.Queue, ID: q.ID})
		if s.NoRoom {
			return s
		}
		for age := range s.Waiting {
			if age == len(steps) {
				steps, sum.First = append(steps, history.Sample{}), s.First
			}
			i := len(s.Waiting) - 1 - age
			steps[age] = plus(steps[age], history.Sample{
				InPerSecond: s.InPerSecond[i], OutPerSecond: s.OutPerSecond[i], AgainPerSecond: s.AgainPerSecond[i],
				Waiting: s.Waiting[i], OldestAgeSeconds: s.OldestAgeSeconds[i],
			})
		}
	}
	for _, s := range slices.Backward(steps) {
		sum.InPerSecond = append(sum.InPerSecond, s.InPerSecond)
		sum.OutPerSecond = append(sum.OutPerSecond, s.OutPerSecond)
		sum.AgainPerSecond = append(sum.AgainPerSecond, s.AgainPerSecond)
		sum.Waiting = append(sum.Waiting, s.Waiting)
		sum.OldestAgeSeconds = append(sum.OldestAgeSeconds, s.OldestAgeSeconds)
	}
	return sum
}

// readableTrail returns the host's trail if the caller may read it, and otherwise nil.
func (m *Monitor) readableTrail(ctx context.Context) *tierqv1.Trail {
	t, rights := m.host.Trail, api.RightsOf(ctx)
	reads := rights.Has(api.RoleConsume) && rights.Grants.Allow(api.RoleConsume, t.GetQueue())
	if rights.Has(api.RoleOperator) || reads && tenantOf(ctx) == t.GetTenant() {
		return t
	}
	return nil
}
