package definitions

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// A work queue removes a message when all its groups have finished it. A consumer of the first group could thus take
// messages away from the second one, so the first groups of a queue *wait*, paused, until the last one exists.

// waitMark is the record_after_ms of a waiting group. It tells a repeated apply that no operator has paused the group.
// It is next to the default, and so does no harm if somebody resumes the group by hand.
const waitMark = 999

func waits(c *tierqv1.GroupConfig) bool { return c.GetPaused() && c.GetRecordAfterMs() == waitMark }

func withWait(c *tierqv1.GroupConfig) *tierqv1.GroupConfig {
	c = proto.CloneOf(c)
	c.Paused, c.RecordAfterMs = true, waitMark
	return c
}

func withoutWait(c *tierqv1.GroupConfig) *tierqv1.GroupConfig {
	if waits(c) {
		c = proto.CloneOf(c)
		c.Paused, c.RecordAfterMs = false, 0
	}
	return c
}

// createTogether plans new groups that get stored messages.
func (t *tenantPlanner) createTogether(q *queueSpec, steps []groupStep) {
	var waiting []groupStep
	needsWait := len(steps) > 1 && t.keepsForFirstGroups(q)
	for i, s := range steps {
		c := t.changeGroup(q, s)
		if needsWait && i < len(steps)-1 && !s.want.Paused {
			waiting = append(waiting, s)
			c.do = func(ctx context.Context) error { return t.create(ctx, q, s.spec, withWait(s.want)) }
		}
		c.othersWait = needsWait && i > 0
		t.add(c)
	}
	if len(waiting) > 0 {
		t.addInterim(Change{
			Action: Update, Kind: "queue", Tenant: t.spec.Name, Queue: q.Name, stage: stageGroups + t.hops[q.Name],
			othersWait: true, do: func(ctx context.Context) error { return t.endWait(ctx, q.Name, waiting) },
		})
	}
}

func (t *tenantPlanner) endWait(ctx context.Context, queue string, steps []groupStep) error {
	groups, err := groupsOf(ctx, t.client, queue)
	if err != nil {
		return err
	}
	for _, s := range steps {
		have := groups[s.spec.Name]
		if have == nil || len(differences(have.Config, withWait(s.want))) > 0 {
			return errOvertaken
		}
		if err := t.configureGroup(ctx, queue, have, s.want); err != nil {
			return err
		}
	}
	return nil
}

// keepsForFirstGroups reports whether a queue holds its messages only because it has no group at work.
func (t *tenantPlanner) keepsForFirstGroups(q *queueSpec) bool {
	for _, g := range t.groups[q.Name] {
		if !waitsSomewhere(g) {
			return false
		}
	}
	return q.value("mode") != "log" && t.queues[q.Name].GetOptions().GetMode() != tierqv1.QueueMode_QUEUE_MODE_LOG
}

// waitsSomewhere reports whether an interrupted apply has left the group waiting in a partition.
func waitsSomewhere(g *tierqv1.Group) bool {
	return g != nil && slices.ContainsFunc(partsOf(g), func(part *tierqv1.Group) bool { return waits(part.Config) })
}

// startOf returns the start of a new group. In a new queue, latest must not skip what is published during the apply.
func (t *tenantPlanner) startOf(q *queueSpec, g *groupSpec) *tierqv1.Start {
	start, _ := g.start() // Parse has checked it.
	if t.queues[q.Name] == nil && start.GetAt() == "latest" {
		return nil
	}
	return start
}
