package sqs

import (
	"cmp"
	"context"
	"maps"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/sqs/wire"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// setAttributes changes the group, the options and the labels, in three steps that may each be repeated. The group is
// first, because only TierQ itself can refuse a ring of dead-letter queues.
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
	if err := persist(ctx, func(ctx context.Context) error { return c.configureQueue(ctx, q, ch) }); err != nil {
		return nil, err
	}
	if err := c.relabel(ctx, func(_ target, l labels) error { return ch.store(l) }); err != nil {
		return nil, err
	}
	return nil, c.checkRetained(ctx, q, ch)
}

// checkRetained tells the caller if a host of an older version may remove the messages that a longer retention is to
// keep. q is the queue before the change.
func (c *call) checkRetained(ctx context.Context, q target, ch changes) error {
	var older uint64
	for _, shard := range q.Shards {
		host, _ := c.Catalog.Behind(shard, queue.LevelCollect)
		older = cmp.Or(older, host)
	}
	if older == 0 || q.Options.TTLMs == 0 || millis(ch[retentionPeriod]) <= q.Options.TTLMs {
		return nil
	}
	resp, err := ask(ctx, c.Services.Queues.DescribeQueue, &tierqv1.DescribeQueueRequest{Name: q.Name})
	if err != nil || resp.GetQueue().GetMessages() == 0 {
		return err
	}
	return wire.OverLimit.With("The attributes are set, but host %d runs an older version, and may still remove "+
		"stored messages after the old MessageRetentionPeriod of %d s: upgrade that host to keep them.",
		older, q.Options.TTLMs/1000)
}

func (c *call) checkChanges(ctx context.Context, q target) (changes, error) {
	if len(c.Attributes) == 0 {
		return nil, wire.Missing("Attribute.Name")
	}
	for name, value := range c.Attributes {
		if c.caller.Grants != "" && strings.Contains(string(value), ":"+api.HiddenQueue) {
			return nil, badAttribute(wire.Clip(name), "It names a queue that the token hides: leave the attribute out.")
		}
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

// configureQueue carries changes to the queue's options. The limit of bodies only rises, because a dead-letter queue
// takes messages above its MaximumMessageSize.
func (c *call) configureQueue(ctx context.Context, q target, ch changes) error {
	size, _ := strconv.ParseUint(ch[maximumSize], 10, 32)
	ttl := millis(ch[retentionPeriod])
	if ttl == 0 && size <= uint64(q.Options.MaxBodyBytes) {
		return nil
	}
	resp, err := once(ctx, c.Services.Queues.DescribeQueue, &tierqv1.DescribeQueueRequest{Name: q.Name})
	if err != nil {
		return err
	}
	have := resp.GetQueue().GetOptions()
	want := proto.CloneOf(have)
	want.TtlMs, want.MaxBodyBytes = cmp.Or(ttl, have.TtlMs), max(have.MaxBodyBytes, uint32(size))
	if !proto.Equal(have, want) {
		_, err = once(ctx, c.Services.Admin.ConfigureQueue,
			&tierqv1.ConfigureQueueRequest{Queue: q.Name, Options: want})
	}
	return err
}
