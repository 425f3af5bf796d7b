package definitions

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"gopkg.in/yaml.v3"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

type labelSpec struct {
	Name  string `yaml:"name"`
	Value string `yaml:"value"`
}

// createdLabel marks a queue of SQS. A file gives the mark to a queue that lacks it, and never changes or removes it.
const createdLabel = "sqs.CreatedTimestamp"

// pastLabels record what has happened to a queue, and define nothing. No file has them, and they stay.
var pastLabels = []string{"sqs.LastModifiedTimestamp", "sqs.purged", "tierq.restored"}

func (f *File) checkLabels(q *queueSpec) {
	keys, sound := map[string]string{}, true
	for i, l := range q.Labels {
		key := fmt.Sprintf("%s.labels[%d]", q.key, i)
		f.checkName(key, l.Name, true, keys)
		err := catalog.NewLabelSet(map[string]string{l.Name: l.Value}).Check()
		if sound = sound && err == nil; err != nil && l.Name != "" {
			f.refuse(key, "%s", boundOf(err))
		}
		if slices.Contains(pastLabels, l.Name) {
			f.refuse(key, "the hosts write %s: remove the label", l.Name)
		} else if isOwnerLabel(l.Name) {
			f.refuse(key, "the file's key `owner` writes %s: remove the label", l.Name)
		}
	}
	if err := catalog.NewLabelSet(f.labelsOf(q, nil)).Check(); sound && err != nil {
		f.refuse(q.key+".labels", "%s", boundOf(err))
	}
}

func boundOf(err error) string { return strings.TrimPrefix(code.Of(err).Text, "labels: ") }

// labels returns all labels that a queue will have. have is nil for a new queue.
func (q *queueSpec) labels(have *tierqv1.Queue) map[string]string {
	if q.Labels == nil {
		return have.GetLabels()
	}
	want := map[string]string{}
	for _, l := range q.Labels {
		want[l.Name] = l.Value
	}
	for name, value := range have.GetLabels() {
		if name == createdLabel || slices.Contains(pastLabels, name) || isOwnerLabel(name) {
			want[name] = value
		}
	}
	return want
}

// labelDifferences quotes the values, so that an empty label differs from a missing one.
func labelDifferences(have, want map[string]string) (ds []Difference) {
	text := func(labels map[string]string, name string) string {
		if value, ok := labels[name]; ok {
			return strconv.Quote(value)
		}
		return "none"
	}
	names := slices.AppendSeq(slices.Collect(maps.Keys(have)), maps.Keys(want))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if from, to := text(have, name), text(want, name); from != to {
			ds = append(ds, Difference{Option: "label " + strconv.Quote(name), Old: &from, New: to})
		}
	}
	return ds
}

// groupKeys names, for each label that only a new default group goes by, the keys that change the group.
var groupKeys = map[string]string{
	"sqs.VisibilityTimeout": "`lease`",
	"sqs.RedrivePolicy":     "`dead_letter_queue` and `max_attempts`",
}

// noteIdleLabels names the changed labels that the queue's default group overrules.
func (t *tenantPlanner) noteIdleLabels(q *queueSpec) {
	defined := slices.ContainsFunc(q.Groups, func(g groupSpec) bool { return g.Name == queue.DefaultGroup })
	if !defined && t.groups[q.Name][queue.DefaultGroup] == nil || t.queues[q.Name] == nil {
		return
	}
	for i, l := range q.Labels {
		if keys := groupKeys[l.Name]; keys != "" && l.Value != t.queues[q.Name].GetLabels()[l.Name] {
			t.Notes = append(t.Notes, fmt.Sprintf("line %d: queue %s goes by %s of its group %s, whatever %s says",
				t.text.Line(fmt.Sprintf("%s.labels[%d]", q.key, i)), q.Name, keys, queue.DefaultGroup, l.Name))
		}
	}
}

// completeLabels reads the labels for which a list of queues had no room.
func completeLabels(ctx context.Context, c *client.Client, listed *tierqv1.Queue) error {
	if listed.LabelsVersion == 0 || len(listed.Labels) > 0 {
		return nil
	}
	whole, err := c.DescribeQueue(ctx, listed.Name)
	listed.Labels, listed.LabelsVersion = whole.GetLabels(), cmp.Or(whole.GetLabelsVersion(), listed.LabelsVersion)
	return err
}

// addLabels writes no key for a queue without labels, so that such an export removes none later.
func addLabels(node *yaml.Node, labels map[string]string) {
	list := sequence()
	for _, name := range slices.Sorted(maps.Keys(labels)) {
		if !slices.Contains(pastLabels, name) && !isOwnerLabel(name) {
			label := mapping()
			label.Style = yaml.FlowStyle
			put(label, "name", literal(name))
			put(label, "value", literal(labels[name]))
			list.Content = append(list.Content, label)
		}
	}
	if len(list.Content) > 0 {
		put(node, "labels", list)
	}
}

// literal is a text in which the reader finds no variable. A policy of AWS has its own, such as ${aws:username}.
func literal(text string) *yaml.Node { return quotable(strings.ReplaceAll(text, "${", "$${")) }
