package api

import (
	"cmp"
	"context"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/node/internal/route"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// Monitor is one host's part of tierq.v1.MonitorService. Its methods check their requests, and go by the tenant and the
// Rights of ctx. Their answers share parts with other answers, so they must not be changed.
type Monitor interface {
	Overview(context.Context, *tierqv1.OverviewRequest) (*tierqv1.OverviewResponse, error)
	ListQueueStats(context.Context, *tierqv1.ListQueueStatsRequest) (*tierqv1.ListQueueStatsResponse, error)
	GetQueueStats(context.Context, *tierqv1.GetQueueStatsRequest) (*tierqv1.GetQueueStatsResponse, error)
	GetHistory(context.Context, *tierqv1.GetHistoryRequest) (*tierqv1.GetHistoryResponse, error)
	// DeadReasons counts the first r.Limit dead letters of one partition. Its errors are those of Backend.ListDead.
	DeadReasons(ctx context.Context, r Dead) (*tierqv1.ListDeadReasonsResponse, error)
	// MergeDeadReasons adds up the counts of partitions.
	MergeDeadReasons(parts []*tierqv1.ListDeadReasonsResponse) *tierqv1.ListDeadReasonsResponse
}

// sqsMonitor is a Monitor that knows the SQS API.
type sqsMonitor interface {
	GetSQSMessageID(context.Context, *tierqv1.GetSQSMessageIDRequest) (*tierqv1.GetSQSMessageIDResponse, error)
}

// maxCountedDead bounds the dead letters that one ListDeadReasons counts.
const maxCountedDead = 100_000

// monitorService implements tierq.v1.MonitorService.
type monitorService struct{ *Server }

func (s monitorService) Overview(ctx context.Context,
	req *connect.Request[tierqv1.OverviewRequest]) (*connect.Response[tierqv1.OverviewResponse], error) {
	return route.Answer(s.monitor.Overview(ctx, req.Msg))
}

func (s monitorService) ListQueueStats(ctx context.Context,
	req *connect.Request[tierqv1.ListQueueStatsRequest]) (*connect.Response[tierqv1.ListQueueStatsResponse], error) {
	return route.Answer(s.monitor.ListQueueStats(ctx, req.Msg))
}

func (s monitorService) GetQueueStats(ctx context.Context,
	req *connect.Request[tierqv1.GetQueueStatsRequest]) (*connect.Response[tierqv1.GetQueueStatsResponse], error) {
	return route.Answer(s.monitor.GetQueueStats(ctx, req.Msg))
}

func (s monitorService) GetHistory(ctx context.Context,
	req *connect.Request[tierqv1.GetHistoryRequest]) (*connect.Response[tierqv1.GetHistoryResponse], error) {
	return route.Answer(s.monitor.GetHistory(ctx, req.Msg))
}

func (s monitorService) GetSQSMessageID(ctx context.Context,
	req *connect.Request[tierqv1.GetSQSMessageIDRequest]) (*connect.Response[tierqv1.GetSQSMessageIDResponse], error) {
	if m, ok := s.monitor.(sqsMonitor); ok {
		return route.Answer(m.GetSQSMessageID(ctx, req.Msg))
	}
	return connect.NewResponse(&tierqv1.GetSQSMessageIDResponse{}), nil
}

type (
	reasonsRequest  = tierqv1.ListDeadReasonsRequest
	reasonsResponse = tierqv1.ListDeadReasonsResponse
)

func (s monitorService) ListDeadReasons(ctx context.Context,
	req *connect.Request[reasonsRequest]) (*connect.Response[reasonsResponse], error) {
	m := req.Msg
	r := Dead{Queue: m.GetQueue(), Partition: m.Partition, Group: groupName(m.GetGroup())}
	if m.GetLimit() > maxCountedDead {
		return nil, code.New(code.InvalidArgument, "limit: %d, use 1 to %d", m.GetLimit(), maxCountedDead)
	}
	if err := validGroup("group", r.Group); err != nil {
		return nil, err
	}
	r.Limit = int(cmp.Or(m.GetLimit(), maxCountedDead))
	return route.All(ctx, s.router, m, s.deadReasonsOfAll, func() (*reasonsResponse, error) {
		return s.monitor.DeadReasons(ctx, r)
	})
}

// deadReasonsOfAll gives each partition an equal share of the limit. If some leave room, the others count again with
// it, because one key or one consumer can put nearly all dead letters into one partition.
func (s monitorService) deadReasonsOfAll(ctx context.Context, m *reasonsRequest, n int) (*reasonsResponse, error) {
	parts := make([]*reasonsResponse, n)
	left, open, share := uint64(cmp.Or(m.GetLimit(), maxCountedDead)), uint64(n), uint64(0)
	count := func(ctx context.Context,
		req *connect.Request[reasonsRequest]) (*connect.Response[reasonsResponse], error) {
		if done := parts[req.Msg.GetPartition()]; done != nil && !done.Incomplete {
			return connect.NewResponse(done), nil
		}
		req.Msg.Limit = uint32(share)
		return s.ListDeadReasons(ctx, req)
	}
	keep := func(all []*reasonsResponse) *reasonsResponse { parts = all; return nil }
	share = max(1, left/open)
	if _, err := route.Each(count, keep)(ctx, m, n); err != nil {
		return nil, err
	}
	for _, part := range parts {
		if !part.Incomplete {
			left, open = left-min(left, part.Counted), open-1
		}
	}
	if open > 0 && left/open > share {
		share = left / open
		_, _ = route.Each(count, keep)(ctx, m, n) // After a failure the first, incomplete count stands.
	}
	return s.monitor.MergeDeadReasons(parts), nil
}
