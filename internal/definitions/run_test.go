package definitions

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/code"
)

func TestALongPlanKeepsTheOrderThatMatters(t *testing.T) {
	var p Plan
	add := func(stage int, tenant, queue, group string) {
		p.Changes = append(p.Changes, Change{
			Tenant: tenant, Queue: queue, Group: group, stage: stage, do: func(context.Context) error { return nil },
		})
	}
	for _, tenant := range []string{"a", "b"} {
		add(stageTenants, tenant, "", "")
		for i := range 100 {
			add(stageQueues+i%2, tenant, fmt.Sprint("q", i), "")
		}
		for i := range 300 {
			add(stageGroups+i/3%2, tenant, fmt.Sprint("q", i/3), fmt.Sprint(i%3))
		}
	}
	var stages []int
	groups := map[string]string{}
	require.NoError(t, p.run(t.Context(), func(c Change) {
		stages = append(stages, c.stage)
		groups[c.Tenant+c.Queue] += c.Group
	}))
	require.Len(t, stages, len(p.Changes))
	require.True(t, slices.IsSorted(stages))
	for i := range 100 {
		require.Equal(t, "012", groups[fmt.Sprint("bq", i)])
	}
}

func TestALongPlanOutlastsSlowAnswers(t *testing.T) {
	for slow, ok := range map[int]bool{sideBySideTries - 1: true, sideBySideTries: false} {
		var p Plan
		for i := range 100 {
			left := slow
			p.Changes = append(p.Changes, Change{Queue: fmt.Sprint("q", i), do: func(context.Context) error {
				if left--; left >= 0 {
					return code.Maybe(code.QuorumLost, nil, "no answer in time")
				}
				return nil
			}})
		}
		require.Equal(t, ok, p.run(t.Context(), func(Change) {}) == nil)
	}
}
