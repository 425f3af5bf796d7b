package sqs

import (
	"context"
	"maps"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/node/internal/sqs/wire"
	"github.com/tierq/tierq/queue/code"
)

// subject returns the queue that a request is about, and the parameter that names the queue. The name is empty for
// ListQueues, and for a request that its action will refuse.
func (c *call) subject() (name, parameter string) {
	switch c.Action {
	case "ListQueues":
		return "", ""
	case "CreateQueue", "GetQueueUrl":
		return c.QueueName, "QueueName"
	case "StartMessageMoveTask", "ListMessageMoveTasks":
		return nameIn(c.SourceArn), "SourceArn"
	case "CancelMessageMoveTask":
		handle, _ := c.taskHandle()
		return nameIn(handle.Source), "TaskHandle"
	}
	name, _ = c.addressed()
	return name, "QueueUrl"
}

// permitAction holds a request to the caller's grants. A move task reads its source, and writes to its destination.
func (c *call) permitAction(ctx context.Context, roles api.Role) error {
	if c.caller.Grants == "" {
		return nil
	}
	if c.Action == "StartMessageMoveTask" || c.Action == "CancelMessageMoveTask" {
		roles = consume
	}
	name, parameter := c.subject()
	if err := c.permit(ctx, parameter, roles, name); err != nil {
		return err
	}
	return c.permit(ctx, "DestinationArn", produce, nameIn(c.DestinationArn))
}

func (c *call) permit(ctx context.Context, parameter string, roles api.Role, name string) error {
	if err := api.Permit(ctx, parameter, roles, name); err != nil && name != "" {
		return c.deny(code.NotPermitted, wire.AccessDenied, apierror.Of(err).Text+".")
	}
	return nil
}

// PermitLabels checks the labels that a caller of tierq.v1 sets, because a label can give a later default group its
// dead-letter queue. It returns next, with the present value for each label that is as the caller was shown it.
func PermitLabels(ctx context.Context, have, next map[string]string) (map[string]string, error) {
	grants := api.RightsOf(ctx).Grants
	next = maps.Clone(next)
	for key, value := range next {
		if value == grants.Attribute(have[key]) {
			next[key] = have[key]
		}
	}
	const key = attributePrefix + redrivePolicy
	if _, name, _, _ := parseRedrive(next[key]); name != "" && next[key] != have[key] {
		return next, api.Permit(ctx, "label "+key, produce, name)
	}
	return next, nil
}
