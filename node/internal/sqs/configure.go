package sqs

import (
	"context"
	"maps"

	"github.com/tierq/tierq/node/internal/sqs/wire"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// setAttributes changes the group, the options and the labels, in three steps that may each be repeated. The group is
// first, because only the engine can refuse a ring of dead-letter queues.
func (c *call) setAttributes(ctx context.Context) (any, error) {
	q, err := c.currentQueue(ctx)
	if err != nil {
		return nil, err
	}
	ch, err := c.checkChanges(ctx, q)
	if err != nil {
		return nil, err
	}
	if err := c.configureGroup(ctx, q, ch); err != nil {
		return nil, err
	}
	if seconds, ok := ch[retentionPeriod]; ok {
		set := func(ctx context.Context) error { return c.setRetention(ctx, q.Name, millis(seconds)) }
		if err := persist(ctx, set); err != nil {
			return nil, err
		}
	}
	return nil, c.relabel(ctx, func(_ target, l labels) error { return ch.store(l) })
}

func (c *call) checkChanges(ctx context.Context, q target) (changes, error) {
	if len(c.Attributes) == 0 {
		return nil, wire.Missing("Attribute.Name")
	}
	ch, err := changesOf(c.Attributes, q.fifo())
	if err != nil {
		return nil, err
	}
	if ch[dedupScope] == scopeQueue && len(q.Shards) > 1 {
		return nil, badAttribute(dedupScope, "A queue of several partitions deduplicates only by messageGroup.")
	}
	trial := labels{}
	maps.Copy(trial, q.Labels)
	if err := ch.store(trial); err != nil {
		return nil, err
	}
	return ch, c.checkRedrive(ctx, q.Name, q.fifo(), ch)
}

func (c *call) setRetention(ctx context.Context, name string, ms uint64) error {
	resp, err := once(ctx, c.Services.Queues.DescribeQueue, &tierqv1.DescribeQueueRequest{Name: name})
	options := resp.GetQueue().GetOptions()
	if err != nil || options.GetTtlMs() == ms {
		return err
	}
	options.TtlMs = ms
	_, err = once(ctx, c.Services.Admin.ConfigureQueue, &tierqv1.ConfigureQueueRequest{Queue: name, Options: options})
	return err
}
