package sqs

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"

	"github.com/google/uuid"

	"github.com/tierq/tierq/node/internal/movetask"
	"github.com/tierq/tierq/node/internal/sqs/wire"
)

const (
	maxTaskRate  = 500
	maxTaskLists = 10
)

// taskHandle names a move task. Its text is base64 of this JSON object, as at AWS.
type taskHandle struct {
	ID     uuid.UUID `json:"taskId"` // begins with the task's id
	Source string    `json:"sourceArn"`
}

func (c *call) handleOf(t movetask.Task) string {
	handle := taskHandle{Source: c.arnOf(t.Source)}
	binary.BigEndian.PutUint64(handle.ID[:], t.ID)
	return base64.StdEncoding.EncodeToString([]byte(compact(handle)))
}

// resource finds the queue that a parameter names by its ARN.
func (c *call) resource(ctx context.Context, parameter, arn string) (target, error) {
	if arn == "" {
		return target{}, wire.Missing(parameter)
	}
	q, err := c.find(ctx, nameIn(arn))
	if isFault(err, wire.QueueDoesNotExist) {
		err = wire.ResourceNotFound.With(
			"The resource that you specified for the %s parameter doesn't exist.", parameter)
	}
	return q, err
}

func (c *call) startTask(ctx context.Context) (any, error) {
	rate, err := within("MaxNumberOfMessagesPerSecond", c.MaxNumberOfMessagesPerSecond, 1, maxTaskRate, 0)
	if err != nil {
		return nil, err
	}
	source, destination, err := c.endsOfTask(ctx)
	if err != nil {
		return nil, err
	}
	t, err := c.Tasks.Start(ctx, source.Queue, destination.Name, uint32(rate))
	switch {
	case errors.Is(err, movetask.ErrRunning):
		return nil, wire.InvalidParameterValue.With("There is already a task running. " +
			"Only one active task is allowed for a source queue arn at a given time.")
	case errors.Is(err, movetask.ErrTooMany):
		return nil, wire.OverLimit.With("The account has 100 active tasks: wait for one to end.")
	}
	return &wire.StartedTask{TaskHandle: c.handleOf(t)}, err
}

// endsOfTask returns a destination without a name if the request has none.
func (c *call) endsOfTask(ctx context.Context) (source, destination target, err error) {
	if source, err = c.resource(ctx, "SourceArn", c.SourceArn); err != nil {
		return source, destination, err
	}
	feeders, err := c.sourcesOf(ctx, source.Name)
	if err == nil && len(feeders) == 0 {
		err = wire.InvalidParameterValue.With("Source queue must be configured as a Dead Letter Queue.")
	}
	if err != nil || c.DestinationArn == "" {
		return source, destination, err
	}
	destination, err = c.resource(ctx, "DestinationArn", c.DestinationArn)
	if err == nil && (destination.fifo() != source.fifo() || destination.ID == source.ID) {
		err = wire.InvalidValue("DestinationArn", c.DestinationArn, "Must be another queue of the source's type.")
	}
	return source, destination, err
}

func (c *call) taskHandle() (handle taskHandle, _ error) {
	text, err := base64.StdEncoding.DecodeString(c.TaskHandle)
	if err != nil || json.Unmarshal(text, &handle) != nil || handle.Source == "" {
		return handle, wire.InvalidParameterValue.With("Value for parameter TaskHandle is invalid.")
	}
	return handle, nil
}

func (c *call) cancelTask(ctx context.Context) (any, error) {
	handle, err := c.taskHandle()
	if err != nil {
		return nil, err
	}
	source, err := c.resource(ctx, "SourceArn", handle.Source)
	if err != nil {
		return nil, err
	}
	t, err := c.Tasks.Cancel(ctx, source.Queue, binary.BigEndian.Uint64(handle.ID[:]))
	if errors.Is(err, movetask.ErrUnknownTask) {
		return nil, wire.ResourceNotFound.With("Task does not exist.")
	}
	return &wire.CancelledTask{ApproximateNumberOfMessagesMoved: t.Moved}, err
}

func (c *call) listTasks(ctx context.Context) (any, error) {
	limit, err := within("MaxResults", c.MaxResults, 1, maxTaskLists, 1)
	if err != nil {
		return nil, err
	}
	source, err := c.resource(ctx, "SourceArn", c.SourceArn)
	if err != nil {
		return nil, err
	}
	tasks, err := c.Tasks.List(ctx, source.Queue)
	list := &wire.TaskList{Results: []wire.Task{}}
	for _, t := range tasks[:min(len(tasks), int(limit))] {
		list.Results = append(list.Results, c.describeTask(t))
	}
	return list, err
}

func (c *call) describeTask(t movetask.Task) wire.Task {
	out := wire.Task{
		Status: string(t.Status), SourceArn: c.arnOf(t.Source), MaxNumberOfMessagesPerSecond: t.Rate,
		ApproximateNumberOfMessagesMoved: t.Moved, ApproximateNumberOfMessagesToMove: t.ToMove,
		FailureReason: t.Failure, StartedTimestamp: t.StartedUnixMs,
	}
	if t.Status == movetask.Running {
		out.TaskHandle = c.handleOf(t)
	}
	if t.Destination != "" {
		out.DestinationArn = c.arnOf(c.caller.Grants.Name(t.Destination))
	}
	return out
}
