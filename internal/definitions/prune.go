package definitions

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// Leftover is a queue, group or schedule that has left the file, and stays in the fleet.
type Leftover struct {
	Kind     string `json:"kind"`
	Tenant   string `json:"tenant"`
	Queue    string `json:"queue"`
	Group    string `json:"group,omitempty"`
	Schedule string `json:"schedule,omitempty"`
	// Kept says why pruning does not delete it either, or is empty.
	Kept string `json:"kept,omitempty"`
}

// leave names what a deletion would delete.
func (t *tenantPlanner) leave(c Change, kept, note string) {
	t.Leftovers = append(t.Leftovers, Leftover{c.Kind, c.Tenant, c.Queue, c.Group, c.Schedule, kept})
	t.Notes = append(t.Notes, note)
}

// prune plans a deletion if the caller prunes, and otherwise names the thing. The deletion may find it gone.
func (t *tenantPlanner) prune(c Change, note string, remove func(context.Context) error) {
	c.Action, c.Tenant, c.Options = Delete, t.spec.Name, []Difference{}
	if !t.fleet.Prune {
		t.leave(c, "", note)
		return
	}
	c.do = func(ctx context.Context) error {
		if err := remove(ctx); !code.Is(err, code.UnknownQueue, code.UnknownGroup, code.UnknownSchedule) {
			return err
		}
		return nil
	}
	t.Changes = append(t.Changes, c)
}

// covers reports whether a queue's groups and schedules are all meant to be in the file. They are not if the file of
// another owner names the queue too.
func (t *tenantPlanner) covers(q *queueSpec) bool { return len(t.otherOwners(t.queues[q.Name])) == 0 }

// pruneGroups follows the queue's other changes, so that a renamed group gets the stored messages first. A receive
// creates the default group, which therefore counts only beside the groups of a file.
func (t *tenantPlanner) pruneGroups(q *queueSpec) {
	if !t.covers(q) {
		if t.fleet.Prune {
			t.Notes = append(t.Notes, fmt.Sprintf("line %d: --prune leaves the groups and schedules of queue %s, "+
				"which the file of owner %s names too", t.text.Line(q.key), q.Name, t.otherOwners(t.queues[q.Name])[0]))
		}
		return
	}
	for _, name := range slices.Sorted(maps.Keys(t.groups[q.Name])) {
		if slices.ContainsFunc(q.Groups, func(g groupSpec) bool { return g.Name == name }) ||
			name == queue.DefaultGroup && len(q.Groups) == 0 {
			continue
		}
		c := Change{Kind: "group", Queue: q.Name, Group: name, stage: stageGroups + t.hops[q.Name]}
		c.preview("the group has %s", &tierqv1.PreviewRequest{
			Change: &tierqv1.PreviewRequest_DeleteGroup{DeleteGroup: &tierqv1.GroupPreview{Name: name}},
		})
		note := fmt.Sprintf("line %d: the file lacks group %s of queue %s, which goes on getting messages until "+
			"--prune deletes it", t.text.Line(q.key), name, q.Name)
		t.prune(c, note, func(ctx context.Context) error { return t.client.DeleteGroup(ctx, q.Name, name) })
	}
}

// pruneQueues plans the queues that have the file's mark, and that the file lacks.
func (t *tenantPlanner) pruneQueues() {
	mark := t.ownerLabel()
	if mark == "" {
		if n := len(t.queues) - t.namedQueues(); t.fleet.Prune && n > 0 {
			t.Notes = append(t.Notes, fmt.Sprintf("the file lacks %d queue(s) of tenant %s, which may be another "+
				"team's: --prune deletes only the queues that a file with the key `owner` has created", n, t.spec.Name))
		}
		return
	}
	for _, name := range slices.Sorted(maps.Keys(t.queues)) {
		have := t.queues[name]
		if t.specs[name] != nil || have.Labels[mark] == "" {
			continue
		}
		c := Change{Kind: "queue", Tenant: t.spec.Name, Queue: name, stage: stagePrune}
		kept, releases := t.whyKept(have)
		if kept == "" {
			note := "the file lacks its " + c.Subject() + ", which stays until --prune deletes it"
			c.preview("the queue has %s", &tierqv1.PreviewRequest{
				Change: &tierqv1.PreviewRequest_DeleteQueue{DeleteQueue: true},
			})
			t.prune(c, note, func(ctx context.Context) error { return t.deleteQueue(ctx, have) })
			continue
		}
		t.leave(c, kept, "the file lacks "+c.Subject()+", which --prune does not delete, because "+kept)
		if t.fleet.Prune && releases {
			labels := maps.Clone(have.Labels)
			delete(labels, mark)
			c.Action, c.Options = Update, labelDifferences(have.Labels, labels)
			c.do = func(ctx context.Context) error {
				_, err := t.client.SetLabels(ctx, name, labels, have.LabelsVersion)
				return err
			}
			t.add(c)
		}
	}
}

func (t *tenantPlanner) namedQueues() (n int) {
	for name := range t.specs {
		if t.queues[name] != nil {
			n++
		}
	}
	return n
}

// whyKept says why a queue that has left the file is not to be deleted, or "". releases is true if the file has
// nothing more to do with the queue, so that pruning removes the file's mark.
func (t *tenantPlanner) whyKept(q *tierqv1.Queue) (why string, releases bool) {
	if others := t.otherOwners(q); len(others) > 0 {
		return "the file of owner " + strings.Join(others, ", ") + " names it too", true
	}
	if q.Labels[t.ownerLabel()] != ownerCreated {
		return "the file has not created it", true
	}
	for _, source := range t.spec.Queues {
		if slices.Contains(t.deadLetterQueues(source.Name), q.Name) {
			return "it is a dead-letter queue of queue " + source.Name, false
		}
	}
	return "", false
}

// deleteQueue deletes a queue unless it was replaced, or has got another owner, since the plan was made.
func (t *tenantPlanner) deleteQueue(ctx context.Context, have *tierqv1.Queue) error {
	now, err := t.client.LookUpQueue(ctx, have.Name)
	switch {
	case err != nil || now == nil:
		return err
	case now.Id != have.Id || now.LabelsVersion != have.LabelsVersion:
		return errOvertaken
	}
	return t.client.DeleteQueue(ctx, have.Name)
}

// deletions returns the subjects that the plan deletes.
func (p *Plan) deletions() map[string]bool {
	subjects := map[string]bool{}
	for i := range p.Changes {
		if c := &p.Changes[i]; c.Action == Delete {
			subjects[c.Subject()] = true
		}
	}
	return subjects
}
