package node

import (
	"context"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/fleet"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// schedules implements api.Schedules.
type schedules struct{ n *Node }

func (s schedules) ListSchedules(ctx context.Context,
	r *tierqv1.ListSchedulesRequest) (list []*tierqv1.Schedule, err error) {
	err = s.n.member.ReadFresh(ctx, r.GetQueue(), r.Partition, func(part *partition.Partition) (err error) {
		list, err = part.ListSchedules(r)
		return err
	})
	return list, err
}

// changeSchedule reads a schedule and decides on it, again if another call has changed it meanwhile.
func changeSchedule[T any](ctx context.Context, n *Node, queueName, name string,
	decide func(partition.Schedule) (T, error)) (T, error) {
	return fleet.RetryFenced(func() (none T, err error) {
		q, err := n.member.Queue(ctx, queueName)
		if err != nil {
			return none, err
		}
		part, err := n.fresh(ctx, queueName, new(api.PartitionOfSchedule(name, q.Options.Ordering, len(q.Shards))))
		if err != nil {
			return none, err
		}
		have, err := part.Schedule(name)
		if err != nil {
			return none, err
		}
		return decide(have)
	})
}

func (s schedules) PutSchedule(ctx context.Context, queueName, name string,
	spec queue.ScheduleSpec) (*tierqv1.PutScheduleResponse, error) {
	return changeSchedule(ctx, s.n, queueName, name, func(
		have partition.Schedule,
	) (*tierqv1.PutScheduleResponse, error) {
		return have.Put(ctx, spec)
	})
}

func (s schedules) PauseSchedule(ctx context.Context, queueName, name string, paused bool) (*tierqv1.Schedule, error) {
	return changeSchedule(ctx, s.n, queueName, name, func(have partition.Schedule) (*tierqv1.Schedule, error) {
		return have.Pause(ctx, paused)
	})
}

func (s schedules) DeleteSchedule(ctx context.Context, queueName, name string) error {
	_, err := changeSchedule(ctx, s.n, queueName, name, func(have partition.Schedule) (any, error) {
		return nil, have.Delete(ctx)
	})
	return err
}
