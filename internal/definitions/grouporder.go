package definitions

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/internal/filters"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// The groups and schedules of a queue change in this order, so that a message which has a group before and after the
// apply has one after every step:
//
//  1. New groups that get stored messages are created, before any other group finishes those faster.
//  2. Groups that lose no message change. A group that gains and loses messages gets the union of both filters.
//  3. At most one group changes its filter without a union. Before that step all old filters are in force, and after
//     it all new ones.
//  4. Schedules change.
//  5. Filters are narrowed.
//  6. Groups that have left the file are pruned.

// groupStep is a group that exists, or will, with the policy that the file gives it.
type groupStep struct {
	spec *groupSpec
	have *tierqv1.Group // nil for a new group
	want *tierqv1.GroupConfig
	// union matches what the group gets now in any partition, and what it will get.
	union        *tierqv1.Filter
	gains, loses bool
}

func (t *tenantPlanner) newGroupStep(q *queueSpec, g *groupSpec) groupStep {
	s := groupStep{spec: g, have: t.groups[q.Name][g.Name]}
	s.want = t.groupConfig(g, withoutWait(s.have.GetConfig()))
	t.checkOrdering(q, g, s.want)
	if s.have == nil {
		return s
	}
	s.union, s.gains = s.want.Filter, max(len(s.have.Partitions), 1) < len(t.queues[q.Name].Partitions)
	for _, part := range partsOf(s.have) {
		has := part.Config.GetFilter()
		s.union = filters.Union(has, s.union)
		s.gains = s.gains || !filters.Covers(has, s.want.Filter)
		s.loses = s.loses || !filters.Covers(s.want.Filter, has)
	}
	return s
}

// partsOf returns a group as each partition has it. An interrupted change leaves them different.
func partsOf(g *tierqv1.Group) []*tierqv1.Group {
	if len(g.Partitions) == 0 {
		return []*tierqv1.Group{g}
	}
	return g.Partitions
}

func (t *tenantPlanner) planGroupsAndSchedules(q *queueSpec) {
	var first, harmless, waiting, trading, losing []groupStep
	limitsKeys := false
	for _, g := range earliestFirst(q.Groups) {
		s := t.newGroupStep(q, g)
		switch limitsKeys = limitsKeys || LimitsKeys(s.want.GetLimits()); {
		case s.have == nil && t.startOf(q, g).GetAt() != "latest":
			first = append(first, s)
		case !s.loses && waitsSomewhere(s.have):
			waiting = append(waiting, s)
		case !s.loses:
			harmless = append(harmless, s)
		case s.gains:
			trading = append(trading, s)
		default:
			losing = append(losing, s)
		}
	}
	t.createTogether(q, first)
	for _, s := range append(harmless, waiting...) {
		t.add(t.changeGroup(q, s))
	}
	narrowing := t.widen(q, trading)
	t.planSchedules(q, limitsKeys)
	for _, c := range narrowing {
		t.add(c)
	}
	for _, s := range losing {
		t.add(t.changeGroup(q, s))
	}
	t.pruneGroups(q)
}

// widen plans steps 2 and 3 for the groups that gain and lose messages, and returns their changes of step 5.
func (t *tenantPlanner) widen(q *queueSpec, trading []groupStep) (narrowing []Change) {
	tooLarge := func(s groupStep) bool { return s.union.Validate() != nil }
	direct, other := -1, "the headers of a schedule"
	if len(trading) > 0 && !t.changesScheduledHeaders(q) {
		direct = max(slices.IndexFunc(trading, tooLarge), 0)
		other = "the filter of group " + trading[direct].spec.Name
	}
	for i, s := range trading {
		if i == direct {
			continue
		}
		if tooLarge(s) {
			t.refuse(s.spec.key+".filter", "the old and the new filter do not fit into one (%d clauses, %d bytes), "+
				"and the file also changes %s, so a message could miss every group: change fewer clauses in one apply",
				tierqv1.MaxFilterClauses, tierqv1.MaxFilterBytes, other)
		}
		wide := s
		wide.want = proto.CloneOf(s.want)
		wide.want.Filter = s.union
		t.addInterim(t.changeGroup(q, wide))
		last := t.changeGroup(q, s)
		last.do = t.replacePolicy(q.Name, s.spec.Name, wide.want, s.want)
		narrowing = append(narrowing, last)
	}
	if direct >= 0 {
		t.add(t.changeGroup(q, trading[direct]))
	}
	return narrowing
}

func (t *tenantPlanner) changesScheduledHeaders(q *queueSpec) bool {
	equal := func(a, b *tierqv1.Header) bool { return proto.Equal(a, b) }
	return slices.ContainsFunc(t.schedules[q.Name], func(have *tierqv1.Schedule) bool {
		at := slices.IndexFunc(q.Schedules, func(s scheduleSpec) bool { return s.Name == have.Name })
		return at >= 0 && !slices.EqualFunc(have.Spec.GetHeaders(), q.Schedules[at].want.Headers, equal)
	})
}

// replacePolicy returns the step that follows an interim policy.
func (t *tenantPlanner) replacePolicy(queue, group string, from, to *tierqv1.GroupConfig) func(context.Context) error {
	return func(ctx context.Context) error {
		groups, err := groupsOf(ctx, t.client, queue)
		if err != nil {
			return err
		}
		have := groups[group]
		if have == nil || len(differences(have.Config, from)) > 0 {
			return errOvertaken
		}
		return t.configureGroup(ctx, queue, have, to)
	}
}

func (t *tenantPlanner) configureGroup(ctx context.Context, queue string, have *tierqv1.Group,
	want *tierqv1.GroupConfig) error {
	whole := proto.CloneOf(want)
	// Absent limits would be kept, and so would a filter.
	whole.Limits = cmp.Or(whole.Limits, &tierqv1.Limits{})
	whole.Filter = cmp.Or(whole.Filter, &tierqv1.Filter{})
	_, err := t.client.ConfigureGroup(ctx, queue, have.Name, whole, have.ConfigVersion)
	return err
}
