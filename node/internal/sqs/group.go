package sqs

import (
	"context"
	"strconv"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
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
