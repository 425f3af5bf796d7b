package definitions

import (
	"context"
	"fmt"
	"slices"

	"github.com/tierq/tierq/internal/parallel"
	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// Effects are what a change does beside changing a definition.
type Effects struct {
	// Loss is nil if the change cannot delete messages.
	Loss *tierqv1.LossReport `json:"loss,omitempty"`
	// Warnings word the loss, and the per-key limits that would not hold.
	Warnings []string `json:"warnings,omitempty"`

	previews []preview
}

type preview struct {
	req *tierqv1.PreviewRequest
	// format words the loss, and is empty for a change that deletes nothing.
	format string
}

func (c *Change) effects() *Effects {
	if c.Effects == nil {
		c.Effects = &Effects{}
	}
	return c.Effects
}

// preview makes the plan ask the fleet what the change does.
func (c *Change) preview(format string, req *tierqv1.PreviewRequest) {
	req.Queue = c.Queue
	c.effects().previews = append(c.effects().previews, preview{req, format})
}

// runPreviews fills the effects of the tenant's changes, which begin at an index of the plan.
func (t *tenantPlanner) runPreviews(ctx context.Context, from int) error {
	var asking []*Change
	for i := range t.Changes[from:] {
		if c := &t.Changes[from+i]; c.Effects != nil && !c.Interim {
			asking = append(asking, c)
		}
	}
	return parallel.Do(len(asking), func(i int) error {
		c := asking[i]
		for _, p := range c.previews {
			res, err := t.client.Preview(ctx, p.req)
			switch {
			case code.Is(err, code.Malformed):
				c.Warnings = append(c.Warnings, "a host of an older version cannot say whether this deletes messages, "+
					"or separates keys from their limits")
			case code.Is(err, code.UnknownQueue, code.UnknownGroup, code.InvalidArgument):
				// The change itself meets that, unless the file is refused before.
			case err != nil:
				return about(c.Subject(), err)
			case p.format != "":
				if c.Loss = res.Loss.Report(); !res.Loss.IsEmpty() {
					c.Warnings = append(c.Warnings, fmt.Sprintf(p.format, res.Loss.Phrase()))
				}
			}
			c.Warnings = append(c.Warnings, res.GetWarnings()...)
		}
		return nil
	})
}

// previewQueue covers new options and a growth of a queue that exists.
func (t *tenantPlanner) previewQueue(c *Change, q *queueSpec, want *tierqv1.CreateQueueRequest, grows bool) {
	if KeepsLess(t.queues[q.Name].Options, want.Options) {
		c.preview("the new options can delete %s", &tierqv1.PreviewRequest{
			Change: &tierqv1.PreviewRequest_ConfigureQueue{ConfigureQueue: want.Options},
		})
	}
	if grows {
		c.preview("", &tierqv1.PreviewRequest{Change: &tierqv1.PreviewRequest_GrowQueue{GrowQueue: want.Partitions}})
	}
}

// previewGroup covers the start of a queue's first group, and new per-key limits.
func (t *tenantPlanner) previewGroup(c *Change, q *queueSpec, s groupStep) {
	have := t.queues[q.Name]
	if have == nil {
		return
	}
	g := &tierqv1.GroupPreview{Name: s.spec.Name}
	g.PerKeyLimits = LimitsKeys(s.want.Limits) && !LimitsKeys(s.have.GetConfig().GetLimits())
	if g.PerKeyLimits && valueOf(q.Partitions) > partitionsOf(have) {
		c.effects().Warnings = []string{"the queue gets more partitions too, so the per-key limits apply separately " +
			"to the messages and schedules that it has now, and to later messages of the same key"}
	}
	g.PerKeyLimits = g.PerKeyLimits && len(have.Partitions) > 1
	if s.have != nil {
		if g.PerKeyLimits {
			c.preview("", &tierqv1.PreviewRequest{Change: &tierqv1.PreviewRequest_ConfigureGroup{ConfigureGroup: g}})
		}
		return
	}
	format := ""
	if start := t.startOf(q, s.spec); start != nil && start.At != "earliest" && len(t.groups[q.Name]) == 0 &&
		earliestFirst(q.Groups)[0] == s.spec {
		g.Start, format = start, FirstGroupSkips
	}
	if g.Start != nil || g.PerKeyLimits {
		c.preview(format, &tierqv1.PreviewRequest{Change: &tierqv1.PreviewRequest_CreateGroup{CreateGroup: g}})
	}
}

// previewSchedule covers a new schedule whose messages miss the limits of their key. The fleet cannot tell that before
// it has the file's groups and partitions.
func (t *tenantPlanner) previewSchedule(c *Change, q *queueSpec, limitsKeys bool) {
	have := t.queues[q.Name]
	if t.isKeyed(q) || !api.ScheduleLeavesItsKey(c.Schedule, max(valueOf(q.Partitions), partitionsOf(have), 1)) {
		return
	}
	for name, g := range t.groups[q.Name] {
		listed := slices.ContainsFunc(q.Groups, func(s groupSpec) bool { return s.Name == name })
		limitsKeys = limitsKeys || !listed && LimitsKeys(g.GetConfig().GetLimits())
	}
	if limitsKeys {
		c.effects().Warnings = []string{api.SchedulesApart(q.Name, c.Schedule)}
	} else if have != nil { // A key may be on hold.
		c.preview("", &tierqv1.PreviewRequest{Change: &tierqv1.PreviewRequest_PutSchedule{PutSchedule: c.Schedule}})
	}
}

// Warnings returns the warnings of all changes. The user should see them before the first change.
func (p *Plan) Warnings() (warnings []string) {
	for i := range p.Changes {
		if c := &p.Changes[i]; c.Effects != nil && !c.Interim {
			for _, text := range c.Warnings {
				warnings = append(warnings, c.Action+" "+c.Subject()+": "+text)
			}
		}
	}
	return warnings
}
