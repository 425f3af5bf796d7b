package api

import (
	"context"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/node/internal/route"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

const (
	// maxLabels and maxLabelBytes bound a request's labels before the catalog, which is stricter, sees them.
	maxLabels     = 128
	maxLabelBytes = 8 << 10
	// maxListedLabelBytes keeps a list of queues within the 4 MiB that gRPC clients take by default.
	maxListedLabelBytes = 2 << 20
)

// trimLabels leaves out the labels of the queues for which one answer has no room.
func trimLabels(queues []*tierqv1.Queue) {
	room := maxListedLabelBytes
	for _, q := range queues {
		size := 0
		for key, value := range q.Labels {
			size += len(key) + len(value)
		}
		if size > room {
			q.Labels = nil
		} else {
			room -= size
		}
	}
}

// SetLabelsFunc replaces all labels of a queue. version is the QueueInfo.LabelsVersion that the change was decided on.
type SetLabelsFunc func(ctx context.Context, queue string, version uint64, labels Labels) (QueueInfo, error)

func (s adminService) setLabels(ctx context.Context,
	m *tierqv1.ConfigureQueueRequest) (*connect.Response[tierqv1.ConfigureQueueResponse], error) {
	switch {
	case m.GetOptions() != nil:
		return nil, code.New(code.InvalidArgument, "options, new_labels: give exactly one of them")
	case s.relabel == nil:
		return nil, code.New(code.InvalidArgument, "new_labels: this server keeps no labels: leave them out")
	}
	info, err := s.relabel(ctx, m.GetQueue(), m.NewLabels.GetVersion(), m.NewLabels.GetLabels())
	return route.Answer(&tierqv1.ConfigureQueueResponse{Queue: protoQueue(info)}, err)
}
