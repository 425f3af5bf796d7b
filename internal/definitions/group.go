package definitions

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue/api/declare"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

func (t *tenantPlanner) changeGroup(q *queueSpec, s groupStep) Change {
	change := Change{Kind: "group", Tenant: t.spec.Name, Queue: q.Name, Group: s.spec.Name}
	change.stage = stageGroups + t.hops[q.Name]
	t.previewGroup(&change, q, s)
	if s.have == nil {
		return t.createGroup(change, q, s.spec, s.want)
	}
	return t.updateGroup(change, s.spec, s.have, s.want)
}

// groupConfig returns the whole policy that a group will have. have is nil for a new group.
func (t *tenantPlanner) groupConfig(g *groupSpec, have *tierqv1.GroupConfig) *tierqv1.GroupConfig {
	want := &tierqv1.GroupConfig{}
	proto.Merge(want, have)
	t.overlay(g.key, g, want)
	declare.ClearOverrides(want, func(field string) bool { return g.value(field) != nil })
	// A cap rises with the first pause, as the default cap does.
	if g.value("backoff_cap_ms") == nil && want.BackoffCapMs != 0 {
		want.BackoffCapMs = max(want.BackoffCapMs, want.BackoffBaseMs)
	}
	keeps := want.DeadLetterQueue == api.HiddenQueue
	if keeps {
		want.DeadLetterQueue = ""
	}
	want, err := api.CompleteGroupConfig(want)
	if keeps {
		if want.DeadLetterQueue = have.GetDeadLetterQueue(); want.DeadLetterQueue == "" {
			t.refuse(g.key+".dead_letter_queue", "the group has no dead-letter queue to keep: write a queue's name")
		}
	}
	t.refuseOptions(g.key, want, err)
	return want
}

// isKeyed says whether a queue will have key order.
func (t *tenantPlanner) isKeyed(q *queueSpec) bool {
	if ordering := q.value("ordering"); ordering != nil {
		return ordering == "key"
	}
	return t.queues[q.Name].GetOptions().GetOrdering() == tierqv1.Ordering_ORDERING_KEY
}

// checkOrdering refuses an option that the queue's order rules out.
func (t *tenantPlanner) checkOrdering(q *queueSpec, g *groupSpec, want *tierqv1.GroupConfig) {
	keyed := t.isKeyed(q)
	if want.KeyBatches && !keyed {
		t.refuse(g.key+".key_batches", "queue %s has no key order: leave the key out", q.Name)
	}
	if want.Fair && keyed {
		t.refuse(g.key+".fair", "queue %s has key order: leave the key out", q.Name)
	}
}

func (t *tenantPlanner) createGroup(c Change, q *queueSpec, g *groupSpec, want *tierqv1.GroupConfig) Change {
	start, _ := g.start() // Parse has checked it.
	if start != nil {
		c.Options = append(c.Options, Difference{Option: "start", New: *g.Start})
	}
	if start.GetAt() == "address" && max(valueOf(q.Partitions), partitionsOf(t.queues[q.Name])) > 1 {
		t.refuse(g.key+".start", "an address belongs to one partition, and queue %s has several: start by time", q.Name)
	}
	if home := valueOf(g.Home); home != 0 {
		c.Options = append(c.Options, Difference{Option: "home", New: fmt.Sprint(home)})
		if !slices.ContainsFunc(t.fleet.hosts, func(h *tierqv1.Host) bool { return h.Id == home && h.Role == "full" }) {
			t.refuse(g.key+".home", "host %d is not a full host of the fleet: leave the key out", home)
		}
	}
	defaults, _ := api.CompleteGroupConfig(nil)
	c.Action, c.Options = Create, append(c.Options, differences(defaults, want)...)
	c.do = func(ctx context.Context) error { return t.create(ctx, q, g, want) }
	return c
}

func (t *tenantPlanner) create(ctx context.Context, q *queueSpec, g *groupSpec, want *tierqv1.GroupConfig) error {
	made, err := t.client.CreateGroup(ctx, &tierqv1.CreateGroupRequest{
		Queue: q.Name, Name: g.Name, Config: want, Start: t.startOf(q, g), HomeHost: valueOf(g.Home)})
	if err == nil && !proto.Equal(made.Config, want) {
		return code.New(code.GroupExistsMismatch, "somebody else has just created the group: apply the file again")
	}
	return err
}

// updateGroup also mends a group that an earlier command has left uneven over the partitions.
func (t *tenantPlanner) updateGroup(c Change, g *groupSpec, have *tierqv1.Group, want *tierqv1.GroupConfig) Change {
	c.Action, c.Options = Update, differences(have.Config, want)
	for _, part := range have.Partitions {
		for _, d := range differences(part.Config, want) {
			listed := slices.ContainsFunc(c.Options, func(l Difference) bool { return l.Option == d.Option })
			if !listed && (d.Option != "paused" || g.value("paused") != nil) {
				d.Old = new(fmt.Sprintf("%s in partition %d", *d.Old, part.Partition))
				c.Options = append(c.Options, d)
			}
		}
	}
	configures := len(c.Options) > 0
	in, open := max(len(have.Partitions), 1), len(t.queues[c.Queue].Partitions)
	if in < open {
		c.Options = append(c.Options, number("partitions", uint32(in), uint32(open)))
	}
	c.do = func(ctx context.Context) (err error) {
		if in < open {
			_, err = t.client.CreateGroup(ctx,
				&tierqv1.CreateGroupRequest{Queue: c.Queue, Name: g.Name, Config: have.Config})
		}
		if err == nil && configures {
			err = t.configureGroup(ctx, c.Queue, have, want)
		}
		return err
	}
	return c
}

// LimitsKeys reports whether limits, which may be nil, go by key.
func LimitsKeys(l *tierqv1.Limits) bool {
	return l.GetRatePerKey().GetCount() != 0 || l.GetMaxInFlightPerKey() != 0
}

// FirstGroupSkips words the loss of a work queue's first group, if that does not start at the earliest message.
const FirstGroupSkips = "the queue's first group skips %s, which the queue deletes after 5 minutes unless a group " +
	"with an earlier start is created"
