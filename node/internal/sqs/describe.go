package sqs

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"

	"github.com/tierq/tierq/node/internal/sqs/wire"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// readOnly are the attributes that no client sets.
var readOnly = []string{queueARN, created, lastModified, countVisible, countHidden, countDelayed}

func (c *call) getAttributes(ctx context.Context) (any, error) {
	q, err := c.currentQueue(ctx)
	if err != nil {
		return nil, err
	}
	names := c.AttributeNames
	for _, name := range names {
		if _, known := attributes[name]; !known && name != "All" && !slices.Contains(readOnly, name) {
			return nil, unknownAttribute(name)
		}
	}
	if slices.Contains(names, "All") {
		names = slices.AppendSeq(slices.Clone(readOnly), maps.Keys(attributes))
	}
	values, err := c.valuesOf(ctx, q, names)
	for name, value := range values {
		values[name] = c.caller.Grants.Attribute(value)
	}
	return &wire.QueueAttributes{Attributes: values}, err
}

// valuesOf returns those of the named attributes that a queue has.
func (c *call) valuesOf(ctx context.Context, q target, names []string) (wire.Pairs, error) {
	known := wire.Pairs{}
	if slices.Contains(names, visibilityTimeout) || slices.Contains(names, redrivePolicy) {
		if err := c.addPolicy(ctx, q, known); err != nil {
			return nil, err
		}
	}
	inShards := []string{countVisible, countHidden, countDelayed}
	if slices.ContainsFunc(names, func(name string) bool { return slices.Contains(inShards, name) }) {
		if err := c.addState(ctx, q, known); err != nil {
			return nil, err
		}
	}
	return c.complete(q, names, known), nil
}

// complete returns the named attributes. known has those that were read from the queue's shards.
func (c *call) complete(q target, names []string, known wire.Pairs) wire.Pairs {
	known[queueARN], known[maximumSize] = c.arnOf(q.Name), strconv.Itoa(q.sizeLimit())
	known[created] = cmp.Or(q.Labels[attributePrefix+created], "0")
	known[lastModified] = cmp.Or(q.Labels[attributePrefix+lastModified], known[created])
	if q.attribute(kmsKey) == "" {
		known[kmsReuse] = ""
	}
	values := wire.Pairs{}
	for _, name := range names {
		value, ok := known[name]
		if !ok {
			value = q.attribute(name)
		}
		if value != "" {
			values[name] = value
		}
	}
	return values
}

// addState adds the attributes that the queue's shards hold.
func (c *call) addState(ctx context.Context, q target, values wire.Pairs) error {
	resp, err := ask(ctx, c.Services.Queues.DescribeQueue, &tierqv1.DescribeQueueRequest{Name: q.Name})
	if err != nil {
		return err
	}
	return c.addCounts(ctx, resp.GetQueue(), defaultGroupIn(resp.GetQueue().GetGroups()), values)
}
