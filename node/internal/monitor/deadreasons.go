package monitor

import (
	"context"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// DeadReasons implements api.Monitor. It reads after a barrier, so the count includes the latest changes.
func (m *Monitor) DeadReasons(ctx context.Context, r api.Dead) (out *tierqv1.ListDeadReasonsResponse, _ error) {
	_, shard, err := m.host.Member.Locate(ctx, r.Queue, r.Partition)
	if err != nil {
		return nil, err
	}
	err = m.host.Member.Read(ctx, shard, func(part *partition.Partition) error {
		g, err := part.Group(ctx, r.Queue, r.Group)
		if err != nil {
			return err
		}
		counted, err := g.CountDeadReasons(ctx, r.Limit)
		if err == nil {
			out = mergedReasons(counted)
		}
		return err
	})
	return out, err
}

// MergeDeadReasons implements api.Monitor.
func (m *Monitor) MergeDeadReasons(parts []*tierqv1.ListDeadReasonsResponse) *tierqv1.ListDeadReasonsResponse {
	counts := make([]partition.DeadReasons, len(parts))
	for i, p := range parts {
		counts[i] = partition.DeadReasons{Counted: p.Counted, Other: p.Other, Incomplete: p.Incomplete}
		for _, r := range p.Reasons {
			counts[i].Reasons = append(counts[i].Reasons, partition.DeadReason{
				Reason: r.Reason, Count: r.Count, MaxAttempts: r.MaxAttempts,
				First: queue.Stamp(r.FirstUnixMs), Last: queue.Stamp(r.LastUnixMs),
			})
		}
	}
	return mergedReasons(counts...)
}

func mergedReasons(counts ...partition.DeadReasons) *tierqv1.ListDeadReasonsResponse {
	sum := partition.MergeDeadReasons(counts...)
	out := &tierqv1.ListDeadReasonsResponse{Counted: sum.Counted, Other: sum.Other, Incomplete: sum.Incomplete}
	for _, r := range sum.Reasons {
		out.Reasons = append(out.Reasons, &tierqv1.DeadReason{
			Reason: r.Reason, Count: r.Count, MaxAttempts: r.MaxAttempts,
			FirstUnixMs: uint64(r.First), LastUnixMs: uint64(r.Last),
		})
	}
	return out
}
