package sqs

import (
	"context"
	"strconv"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/sqs/wire"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

const maxInFlight = 120_000

// DefaultGroup returns the policy of a new $default group of a queue that SQS has created. The labels are stored with
// the queue, so the group gets this policy whichever call creates the group.
func DefaultGroup(of catalog.Queue) (_ queue.GroupConfig, madeBySQS bool) {
	q := target{of}
	if q.Labels[attributePrefix+created] == "" {
		return queue.GroupConfig{}, false
	}
	g := &tierqv1.GroupConfig{}
	changes{visibilityTimeout: q.attribute(visibilityTimeout), redrivePolicy: q.attribute(redrivePolicy)}.applyTo(g)
	return queue.GroupConfig{
		LeaseMs: g.LeaseMs, MaxAttempts: g.MaxAttempts, DeadLetterQueue: g.DeadLetterQueue,
		UnlimitedAttempts: g.UnlimitedAttempts, DeadAtReceive: g.DeadAtReceive,
		DelaysMs: []uint64{0}, MaxInFlight: maxInFlight, KeyBatches: q.fifo(), Fair: !q.fifo(),
	}, true
}

// applyTo changes a group's policy, and reports whether any of the changes is about the group.
func (ch changes) applyTo(g *tierqv1.GroupConfig) bool {
	seconds, hides := ch[visibilityTimeout]
	if hides {
		n, _ := strconv.ParseUint(seconds, 10, 64)
		g.LeaseMs = max(n*1000, 1) // 0 would mean the default.
	}
	policy, redrives := ch[redrivePolicy]
	if redrives {
		_, g.DeadLetterQueue, g.MaxAttempts, _ = parseRedrive(policy)
		g.UnlimitedAttempts, g.DeadAtReceive = policy == "", policy != ""
	}
	return hides || redrives
}

// WithoutPolicy completes a change that takes the dead-letter queue from the default group of a queue of SQS. SQS shows
// no dead letter of a group, so such a group must make none.
func WithoutPolicy(of catalog.Queue, had, next queue.GroupConfig) queue.GroupConfig {
	ofSQS := of.Labels[attributePrefix+created] != "" || of.Labels[attributePrefix+redrivePolicy] != ""
	if ofSQS && had.DeadLetterQueue != "" && next.DeadLetterQueue == "" {
		next.UnlimitedAttempts = true
	}
	return next
}

// groupsOf returns a queue's groups in partition 0, which decides about their policies.
func (c *call) groupsOf(ctx context.Context, name string) ([]*tierqv1.Group, error) {
	resp, err := ask(ctx, c.Services.Groups.ListGroups, &tierqv1.ListGroupsRequest{Queue: name, Partition: new(uint32)})
	return resp.GetGroups(), err
}

// addPolicy adds the attributes that the default group holds. Without that group the labels hold them.
func (c *call) addPolicy(ctx context.Context, q target, values wire.Pairs) error {
	groups, err := c.groupsOf(ctx, q.Name)
	c.takePolicy(q, groups, values)
	return err
}

func (c *call) takePolicy(q target, groups []*tierqv1.Group, values wire.Pairs) {
	if g := defaultGroupIn(groups).GetConfig(); g != nil {
		values[visibilityTimeout] = strconv.FormatUint(g.GetLeaseMs()/1000, 10)
		values[redrivePolicy] = c.redriveOf(q, g)
	}
}

// wantsGroup reports false for a queue that only other groups consume. A default group would keep every message there.
func (c *call) wantsGroup(ctx context.Context, name string) (bool, error) {
	groups, err := c.groupsOf(ctx, name)
	return len(groups) == 0 || defaultGroupIn(groups) != nil, err
}

// ensureGroup creates the default group in the partitions that lack it, and returns the group.
func (c *call) ensureGroup(ctx context.Context, name string) (*tierqv1.Group, error) {
	resp, err := ask(ctx, c.Services.Groups.CreateGroup,
		&tierqv1.CreateGroupRequest{Queue: name, Name: api.DefaultGroup})
	return resp.GetGroup(), err
}

// configureGroup carries changes to the default group.
func (c *call) configureGroup(ctx context.Context, q target, ch changes) error {
	if !ch.applyTo(new(tierqv1.GroupConfig)) {
		return nil
	}
	_, madeBySQS := DefaultGroup(q.Queue) // The labels of such a queue reach a later group.
	if wanted, err := c.wantsGroup(ctx, q.Name); err != nil || !wanted && madeBySQS {
		return err
	}
	return persist(ctx, func(ctx context.Context) error {
		g, err := c.ensureGroup(ctx, q.Name)
		if err != nil {
			return err
		}
		ch.applyTo(g.Config)
		_, err = once(ctx, c.Services.Admin.ConfigureGroup,
			&tierqv1.ConfigureGroupRequest{Queue: q.Name, Config: g.Config, ExpectedVersion: g.ConfigVersion})
		return err
	})
}

func defaultGroupIn(groups []*tierqv1.Group) *tierqv1.Group {
	for _, g := range groups {
		if g.GetName() == api.DefaultGroup {
			return g
		}
	}
	return nil
}
