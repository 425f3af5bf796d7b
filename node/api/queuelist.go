package api

import (
	"context"

	"connectrpc.com/connect"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// MaxQueuePage is the limit of ListQueuesRequest.limit.
const MaxQueuePage = 1000

// QueuePage selects some of a tenant's queues, as ListQueuesRequest does.
type QueuePage struct {
	Prefix, After string
	Limit         int // 0: all
	SkipCold      bool
}

// QueuePager lists queues in pages.
type QueuePager interface {
	// ListQueuePage returns queues by name, and whether more follow. It leaves out what the caller's grants hide.
	ListQueuePage(ctx context.Context, p QueuePage) (queues []QueueInfo, more bool, err error)
}

func (s queueService) ListQueues(
	ctx context.Context, req *connect.Request[tierqv1.ListQueuesRequest],
) (*connect.Response[tierqv1.ListQueuesResponse], error) {
	m := req.Msg
	if m.GetLimit() > MaxQueuePage {
		return nil, code.New(code.InvalidArgument, "limit: %d, use 1 to %d, or 0 for all", m.Limit, MaxQueuePage)
	}
	infos, more, err := s.queuePage(ctx, QueuePage{m.GetPrefix(), m.GetAfter(), int(m.GetLimit()), m.GetSkipCold()})
	if err != nil {
		return nil, err
	}
	out := &tierqv1.ListQueuesResponse{}
	for _, i := range infos {
		out.Queues = append(out.Queues, protoQueue(i))
	}
	if more {
		out.NextAfter = infos[len(infos)-1].Name
	}
	trimLabels(out.Queues)
	return connect.NewResponse(out), nil
}

func (s queueService) queuePage(ctx context.Context, p QueuePage) (_ []QueueInfo, more bool, _ error) {
	if s.pager != nil {
		return s.pager.ListQueuePage(ctx, p)
	}
	all, err := s.backend.ListQueues(ctx, p.Prefix)
	return all, false, err
}
