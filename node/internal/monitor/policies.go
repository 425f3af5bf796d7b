package monitor

import (
	"context"
	"slices"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// Policies returns the policy of the named group in each of the tenant's queues, by a recent survey. A queue without
// such a group or a report is left out, and so is a cold queue without a dead-letter queue.
// Grants hide nothing here. Nobody may change the policies.
func (m *Monitor) Policies(ctx context.Context, group string) (map[string]*tierqv1.GroupConfig, error) {
	sc, s, err := m.surveyFor(ctx, false)
	if err != nil {
		return nil, err
	}
	sc.grants = ""
	policies := map[string]*tierqv1.GroupConfig{}
	queues := slices.Clone(s.queues)
	for q, row := range s.shelvedIn(sc) {
		if row != nil && len(row.forwardsTo) > 0 {
			queues = append(queues, s.whole(q.ID))
		}
	}
	for _, q := range queues {
		for _, g := range q.groups {
			if sc.covers(q) && g.GetName() == group {
				policies[q.queue.GetName()] = g.GetConfig()
			}
		}
	}
	return policies, nil
}
