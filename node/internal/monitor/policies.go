package monitor

import (
	"context"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// Policies returns the policy of the named group in each of the tenant's queues, by a recent survey. A queue without
// such a group, or without a report, is left out. Nobody may change the policies.
func (m *Monitor) Policies(ctx context.Context, group string) (map[string]*tierqv1.GroupConfig, error) {
	sc, s, err := m.surveyFor(ctx, false)
	if err != nil {
		return nil, err
	}
	policies := map[string]*tierqv1.GroupConfig{}
	for _, q := range s.queues {
		for _, g := range q.groups {
			if sc.covers(q) && g.GetName() == group {
				policies[q.queue.GetName()] = g.GetConfig()
			}
		}
	}
	return policies, nil
}
