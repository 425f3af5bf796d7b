package definitions

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue/api/declare"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

func (t *tenantPlanner) planQueue(q *queueSpec) {
	have := t.queues[q.Name]
	want := &tierqv1.CreateQueueRequest{
		Name: q.Name, Partitions: valueOf(q.Partitions), Options: t.queueOptions(q, have.GetOptions()),
		Labels: t.labelsOf(q, have),
	}
	if oneReplica := have.GetReplicas() == 1 || have == nil && t.fleet.single(); !oneReplica {
		want.Replicas, want.Witnesses = q.layout().replicas, q.layout().witnesses
	} else if want.Options.Durability == tierqv1.Durability_DURABILITY_STRICT && !isStrict(have) {
		t.refuse(q.key+".durability", "strict takes two copies of each message, and a queue of a single server has "+
			"one: leave strict out until `tierq replicate` has run")
	} else if q.Replicas != nil {
		t.Notes = append(t.Notes, fmt.Sprintf("line %d: queue %s has the one replica of a single server, whatever "+
			"`replicas` says", t.text.Line(q.key+".replicas"), q.Name))
	}
	change := Change{Kind: "queue", Tenant: t.spec.Name, Queue: q.Name, stage: stageQueues}
	if have == nil {
		t.add(t.createQueue(change, q, want))
		return
	}
	if !proto.Equal(lenient(have.Options, want.Options), want.Options) {
		t.tightenings = append(t.tightenings, tightening{len(t.Changes), have, want})
	}
	t.add(t.updateQueue(change, q, have, want))
}

func isStrict(q *tierqv1.Queue) bool {
	return q.GetOptions().GetDurability() == tierqv1.Durability_DURABILITY_STRICT
}

// queueOptions returns all options that a queue will have. have is nil for a new queue.
func (t *tenantPlanner) queueOptions(q *queueSpec, have *tierqv1.QueueOptions) *tierqv1.QueueOptions {
	want := &tierqv1.QueueOptions{}
	proto.Merge(want, have)
	if q.value("mode") == "work" { // Only a log has these options.
		want.RetainMs, want.RetainBytes, want.RetainMessages = 0, 0, 0
	}
	t.overlay(q.key, q, want)
	want, err := api.CompleteQueueOptions(want)
	t.refuseOptions(q.key, want, err)
	return want
}

func number(option string, from, to uint32) Difference {
	return Difference{Option: option, Old: new(fmt.Sprint(from)), New: fmt.Sprint(to)}
}

func (t *tenantPlanner) checkHosts(q *queueSpec, want *tierqv1.CreateQueueRequest) {
	if !t.fleet.holds(layout{want.Replicas, want.Witnesses}) {
		t.refuse(q.key+".replicas", "the fleet has too few hosts in different failure domains for this layout: "+
			"leave replicas and witnesses out")
	}
}

// layoutDifferences returns what a queue that exists must change. An older host does not tell the layout.
func (t *tenantPlanner) layoutDifferences(q *queueSpec, have *tierqv1.Queue,
	want *tierqv1.CreateQueueRequest) []Difference {
	if have.Replicas == 0 || want.Replicas == 0 || have.Replicas == want.Replicas {
		return nil
	}
	t.checkHosts(q, want)
	t.Notes = append(t.Notes, fmt.Sprintf("line %d: the replicas of queue %s move after the apply has ended: %s shows "+
		"how far they are", t.text.Line(q.key+".replicas"), q.Name,
		advice.In(t.spec.Name, "tierq queue describe %s", q.Name)))
	return slices.DeleteFunc([]Difference{
		number("replicas", have.Replicas, want.Replicas), number("witnesses", have.Witnesses, want.Witnesses),
	}, func(d Difference) bool { return *d.Old == d.New })
}

func (t *tenantPlanner) createQueue(c Change, q *queueSpec, want *tierqv1.CreateQueueRequest) Change {
	t.checkHosts(q, want)
	for _, d := range []Difference{
		number("partitions", 1, max(want.Partitions, 1)),
		number("replicas", 0, want.Replicas), number("witnesses", 0, want.Witnesses),
	} {
		if *d.Old != d.New {
			c.Options = append(c.Options, d)
		}
	}
	defaults, _ := api.CompleteQueueOptions(nil)
	c.Action = Create
	c.Options = slices.Concat(c.Options, differences(defaults, want.Options), labelDifferences(nil, want.Labels))
	c.do = func(ctx context.Context) error {
		made, err := t.client.CreateQueue(ctx, want)
		if err != nil {
			return err
		}
		lacksLabels := !maps.Equal(made.Queue.GetLabels(), t.labelsOf(q, made.Queue))
		if lacksLabels && made.Created && made.Queue.GetLabelsVersion() == 0 { // The first release ignores labels.
			_, err = t.client.SetLabels(ctx, q.Name, want.Labels, 0)
			return err
		}
		if lacksLabels || len(differences(made.Queue.GetOptions(), want.Options)) > 0 {
			return code.New(code.QueueExistsMismatch, "somebody else has just created the queue: apply the file again")
		}
		return nil
	}
	return c
}

func (t *tenantPlanner) updateQueue(c Change, q *queueSpec, have *tierqv1.Queue,
	want *tierqv1.CreateQueueRequest) Change {
	grows := t.checkFixed(q, have, want)
	configures := differences(have.Options, want.Options)
	if grows {
		c.stage = stageGrowth
		c.Options = []Difference{number("partitions", partitionsOf(have), want.Partitions)}
	}
	t.previewQueue(&c, q, want, grows)
	relabels := labelDifferences(have.Labels, want.Labels)
	reshapes := t.layoutDifferences(q, have, want)
	c.Action, c.Options = Update, slices.Concat(c.Options, reshapes, configures, relabels)
	c.do = func(ctx context.Context) error {
		if len(reshapes) > 0 { // before a growth, whose partitions then begin with the new layout
			change := &tierqv1.LayoutChange{Replicas: want.Replicas, Witnesses: want.Witnesses}
			if _, err := t.client.ChangeLayout(ctx, q.Name, change); err != nil {
				return err
			}
		}
		if len(relabels) > 0 {
			if _, err := t.client.SetLabels(ctx, q.Name, want.Labels, have.LabelsVersion); err != nil {
				return err
			}
		}
		if len(differences(have.Options, want.Options)) > 0 {
			if _, err := t.client.ConfigureQueue(ctx, q.Name, want.Options); err != nil {
				return err
			}
		}
		if !grows {
			return nil
		}
		growing, err := t.client.GrowQueue(ctx, q.Name, want.Partitions)
		if err != nil {
			return err
		}
		return t.fleet.AwaitGrowth(ctx, t.client, growing, want.Partitions)
	}
	return c
}

// checkFixed refuses what cannot change, and reports whether the queue must grow.
func (t *tenantPlanner) checkFixed(q *queueSpec, have *tierqv1.Queue, want *tierqv1.CreateQueueRequest) (grows bool) {
	fixed := func(option, is string) {
		t.refuse(q.key+"."+option, "queue %s has %s, which cannot change in this way: "+
			"write what the queue has, leave the key out, or define a queue of another name", q.Name, is)
	}
	for _, d := range differences(have.Options, want.Options) {
		if d.Option == "ordering" {
			fixed(d.Option, "ordering "+*d.Old)
		}
	}
	shape := declare.Queue(have, &tierqv1.CreateQueueRequest{Partitions: want.Partitions})
	for _, d := range shape {
		switch {
		case d.Remedy == declare.Recreate:
			fixed(d.Option, "key order and "+d.Have+" partitions")
		case have.GrowingTo != 0:
			t.refuse(q.key+".partitions", "queue %s still grows to %s partitions: wait for that", q.Name, d.Have)
		}
	}
	if n := partitionsOf(have); want.Partitions != 0 && want.Partitions < n && !shape.Need(declare.Recreate) {
		fixed("partitions", fmt.Sprint(n, " partitions"))
	}
	return shape.Need(declare.Grow)
}
