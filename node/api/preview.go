package api

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/node/internal/route"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// PreviewFunc counts in one partition what a change would take away. Its rules are the Backend's, and any replica
// answers. If time is short, it returns what it has counted.
type PreviewFunc func(ctx context.Context, r Preview) (*tierqv1.Loss, error)

// Preview is a change of one partition.
type Preview struct {
	Queue     string
	Partition Partition
	Query     queue.LossQuery
	// Group, if set, must exist, and limits the query to its messages.
	Group string
	// FirstGroup says that the query holds only for a work queue without groups.
	FirstGroup bool
	// Cancel is the cancel of a delayed message, in place of a query.
	Cancel *ChangeDelayed
}

// previewService implements tierq.v1.PreviewService.
type previewService struct{ *Server }

func (s previewService) Preview(ctx context.Context,
	req *connect.Request[tierqv1.PreviewRequest]) (*connect.Response[tierqv1.PreviewResponse], error) {
	m := req.Msg
	q, err := s.backend.LocateQueue(ctx, m.GetQueue())
	if err != nil {
		return nil, err
	}
	r, err := previewOf(m, q)
	if err != nil {
		return nil, err
	}
	if m.Partition != nil && s.router.Peer == nil { // Another host asks, and judges a failure itself.
		return s.inPartition(ctx, m, r)
	}
	out := &tierqv1.PreviewResponse{Loss: &tierqv1.Loss{}}
	if r != nil {
		if out, err = s.count(ctx, m, q); err != nil {
			return nil, err
		}
	}
	if m.Partition == nil {
		ctx, cancel := WithShareOfTime(ctx, 0.8, maxPreview)
		defer cancel()
		if out.Warnings, err = s.keyWarnings(ctx, m, q, out.Misplaced); err != nil {
			out.Warnings = append(out.Warnings, "the per-key limits, holds and schedules of queue "+q.Name+
				" could not be checked: "+apierror.Of(err).Code.String())
		}
	}
	return connect.NewResponse(out), nil
}

// previewOf checks a request as the real call would. It returns nil if there is nothing to count.
func previewOf(m *tierqv1.PreviewRequest, q QueueInfo) (r *Preview, err error) {
	r = &Preview{Queue: m.GetQueue(), Partition: m.Partition}
	byAddress := false
	switch c := m.GetChange().(type) {
	case *tierqv1.PreviewRequest_DeleteQueue, *tierqv1.PreviewRequest_PurgeAll:
		r.Query.To = queue.MaxAddress
	case *tierqv1.PreviewRequest_PurgeTo:
		r.Query.To, err = addressOf("purge_to", c.PurgeTo)
		byAddress = true
	case *tierqv1.PreviewRequest_ConfigureQueue:
		return previewOptions(r, c.ConfigureQueue, q)
	case *tierqv1.PreviewRequest_GrowQueue:
		return nil, checkGrowth(c.GrowQueue, q)
	case *tierqv1.PreviewRequest_PutSchedule:
		return nil, validName("put_schedule", c.PutSchedule)
	case *tierqv1.PreviewRequest_CreateGroup:
		start, err := startOf(c.CreateGroup.GetStart())
		if err != nil || start.Kind == queue.StartEarliest {
			return nil, err
		}
		r.Query.Start, r.FirstGroup, byAddress = &start, true, start.Kind == queue.StartAddress
	case *tierqv1.PreviewRequest_ConfigureGroup:
		return previewLimits(r, c.ConfigureGroup, q), nil
	case *tierqv1.PreviewRequest_ResetGroup:
		r.Group, r.Query.Start = groupName(c.ResetGroup.GetName()), new(queue.Start)
		*r.Query.Start, err = startOf(c.ResetGroup.GetStart())
		byAddress = r.Query.Start.Kind == queue.StartAddress
	case *tierqv1.PreviewRequest_DeleteGroup:
		r.Group, r.Query.To = groupName(c.DeleteGroup.GetName()), queue.MaxAddress
	case *tierqv1.PreviewRequest_CancelDelayed:
		r.Cancel = &ChangeDelayed{Expected: queue.Stamp(c.CancelDelayed.GetExpectedVisibleUnixMs())}
		r.Cancel.Address, err = addressOf("cancel_delayed.address", c.CancelDelayed.GetAddress())
		byAddress = true
	default:
		err = code.New(code.InvalidArgument, "change: it is missing: set one field, such as delete_queue")
	}
	if n := len(q.Partitions); err == nil && byAddress && m.Partition == nil && n > 1 {
		err = code.New(code.InvalidArgument, "partition: an address applies to one partition, and the queue has %d: "+
			"name it", n)
	}
	return r, err
}

func previewOptions(r *Preview, asked *tierqv1.QueueOptions, q QueueInfo) (*Preview, error) {
	o := queueOptions(asked)
	o.EnsureDefaults()
	if err := o.Validate(); err != nil {
		return nil, code.New(code.InvalidArgument, "options: %v", err)
	}
	// This host may not have heard of the version that the caller has read. The partitions then compare the options.
	if asked.GetVersion() <= q.Options.Version && !o.KeepsLess(&q.Options) {
		return nil, nil
	}
	r.Query.Options = &o
	return r, nil
}

// KeepsLess reports whether a change of a queue's options can delete stored messages.
func KeepsLess(have, want *tierqv1.QueueOptions) bool {
	was, next := queueOptions(have), queueOptions(want)
	was.EnsureDefaults()
	next.EnsureDefaults()
	return next.KeepsLess(&was)
}

// count sums the partitions. A partition that cannot answer makes the count incomplete, so that a damaged queue can
// still be deleted. A group may be missing in some partitions, after a deletion that has failed halfway.
func (s previewService) count(ctx context.Context, m *tierqv1.PreviewRequest,
	q QueueInfo) (*tierqv1.PreviewResponse, error) {
	ctx, cancel := WithShareOfTime(ctx, 0.8, maxPreview)
	defer cancel()
	n := len(q.Partitions)
	var lackGroup atomic.Int32
	one := func(ctx context.Context,
		req *connect.Request[tierqv1.PreviewRequest]) (*connect.Response[tierqv1.PreviewResponse], error) {
		r, _ := previewOf(req.Msg, q) // The handler has checked the request.
		out, err := s.inPartition(ctx, req.Msg, r)
		if err == nil {
			return out, nil
		}
		loss := &tierqv1.Loss{}
		switch e := apierror.Of(err); e.Code {
		case code.UnknownGroup:
			if m.Partition != nil || int(lackGroup.Add(1)) == n {
				return nil, err
			}
		case code.UnknownQueue, code.UnknownPartition, code.UnknownMessage, code.Skipped, code.InvalidArgument:
			return nil, err
		case code.Malformed:
			loss.Incomplete = fmt.Sprintf("partition %d is on a host of an older version", req.Msg.GetPartition())
		default:
			loss.Incomplete = fmt.Sprintf("partition %d has not been counted: %s", req.Msg.GetPartition(), e.Code)
		}
		return connect.NewResponse(&tierqv1.PreviewResponse{Loss: loss}), nil
	}
	if m.Partition != nil || n == 1 {
		return route.Call(ctx, one, route.InPartition(m, m.GetPartition()))
	}
	return route.Each(one, func(parts []*tierqv1.PreviewResponse) *tierqv1.PreviewResponse {
		sum := &tierqv1.PreviewResponse{Loss: &tierqv1.Loss{}}
		for _, p := range parts {
			sum.Loss.Add(p.GetLoss())
			sum.Misplaced += p.GetMisplaced()
		}
		return sum
	})(ctx, m, n)
}

// inPartition counts in the partition that m names. r is nil if there is nothing to count.
func (s previewService) inPartition(ctx context.Context, m *tierqv1.PreviewRequest,
	r *Preview) (*connect.Response[tierqv1.PreviewResponse], error) {
	return route.One(ctx, s.router, m, func() (_ *tierqv1.PreviewResponse, err error) {
		out := &tierqv1.PreviewResponse{Loss: &tierqv1.Loss{}}
		if r == nil {
			return out, nil
		}
		if out.Loss, err = s.preview(ctx, *r); r.Query.Key != nil {
			out.Misplaced, out.Loss = out.Loss.GetUnfinished(), &tierqv1.Loss{}
		}
		return out, err
	})
}

const (
	// maxPreview bounds the count of a dry run.
	maxPreview = time.Minute
	// maxCountBefore bounds the count that delays a real change.
	maxCountBefore = 2 * time.Second
)

// WithShareOfTime returns a context that has a share of the time that ctx has left, and at most a limit.
func WithShareOfTime(ctx context.Context, share float64, limit time.Duration) (context.Context, context.CancelFunc) {
	if end, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Duration(share*float64(time.Until(end))))
	}
	return context.WithTimeout(ctx, limit)
}

// withPreview makes the calls that can delete messages count them first, and answer with the count. Only the host that
// took a call counts. A failed count stops no change: the call itself says why it is refused.
func (s *Server) withPreview(next connect.UnaryFunc) connect.UnaryFunc {
	if s.preview == nil || s.router.Peer == nil {
		return next
	}
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		m := previewOfCall(req.Any())
		if m == nil {
			return next(ctx, req)
		}
		briefly, cancel := WithShareOfTime(ctx, 0.3, maxCountBefore)
		before, err := route.Call(briefly, previewService{s}.Preview, m)
		if cancel(); err != nil {
			before = &tierqv1.PreviewResponse{Loss: &tierqv1.Loss{
				Incomplete: "the count has failed: " + apierror.Of(err).Code.String(),
			}}
		}
		resp, err := next(ctx, req)
		if err == nil {
			addPreview(resp.Any(), before)
		}
		return resp, err
	}
}

// previewOfCall returns the dry run of a request, or nil if the request needs none.
func previewOfCall(request any) *tierqv1.PreviewRequest {
	out := &tierqv1.PreviewRequest{}
	switch m := request.(type) {
	case *tierqv1.DeleteQueueRequest:
		out.Queue, out.Change = m.Name, &tierqv1.PreviewRequest_DeleteQueue{DeleteQueue: true}
	case *tierqv1.PurgeQueueRequest:
		out.Queue, out.Partition, out.Change = m.Queue, m.Partition,
			&tierqv1.PreviewRequest_PurgeTo{PurgeTo: m.ToAddress}
		if m.All {
			out.Change = &tierqv1.PreviewRequest_PurgeAll{PurgeAll: true}
		}
	case *tierqv1.ConfigureQueueRequest:
		if m.Options != nil {
			out.Queue, out.Change = m.Queue, &tierqv1.PreviewRequest_ConfigureQueue{ConfigureQueue: m.Options}
		}
	case *tierqv1.GrowQueueRequest:
		if !m.Cancel {
			out.Queue, out.Change = m.Queue, &tierqv1.PreviewRequest_GrowQueue{GrowQueue: m.Partitions}
		}
	case *tierqv1.PutScheduleRequest:
		out.Queue, out.Change = m.Queue, &tierqv1.PreviewRequest_PutSchedule{PutSchedule: m.Name}
	case *tierqv1.CreateGroupRequest:
		if cmp.Or(m.Start.GetAt(), "earliest") != "earliest" {
			out.Queue, out.Partition = m.Queue, m.Partition
			out.Change = &tierqv1.PreviewRequest_CreateGroup{CreateGroup: &tierqv1.GroupPreview{Start: m.Start}}
		}
	case *tierqv1.ResetGroupRequest:
		out.Queue, out.Partition = m.Queue, m.Partition
		out.Change = &tierqv1.PreviewRequest_ResetGroup{ResetGroup: &tierqv1.GroupPreview{Name: m.Name, Start: m.Start}}
	case *tierqv1.DeleteGroupRequest:
		out.Queue, out.Partition = m.Queue, m.Partition
		out.Change = &tierqv1.PreviewRequest_DeleteGroup{DeleteGroup: &tierqv1.GroupPreview{Name: m.Name}}
	}
	if out.Change == nil {
		return nil
	}
	return out
}

func addPreview(response any, before *tierqv1.PreviewResponse) {
	switch m := response.(type) {
	case *tierqv1.DeleteQueueResponse:
		m.Loss = before.Loss
	case *tierqv1.PurgeQueueResponse:
		if m.Loss = before.Loss; m.Purged == 0 { // A repeated purge leaves the newer messages.
			m.Loss = &tierqv1.Loss{}
		}
	case *tierqv1.ConfigureQueueResponse:
		m.Loss = before.Loss
	case *tierqv1.GrowQueueResponse:
		m.Warnings = before.Warnings
	case *tierqv1.PutScheduleResponse:
		m.Warnings = before.Warnings
	case *tierqv1.CreateGroupResponse:
		m.Loss = before.Loss
	case *tierqv1.ResetGroupResponse:
		m.Loss = before.Loss
	case *tierqv1.DeleteGroupResponse:
		m.Loss = before.Loss
	}
}
