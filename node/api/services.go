package api

import (
	"context"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
)

// Services are a server's handlers for callers in the same process. They forward calls as the mounted handlers do, but
// no door, budget or default deadline stands before them. The context names the tenant, and refusals are *code.Error.
type Services struct {
	Queues tierqv1connect.QueueServiceHandler
	Groups tierqv1connect.GroupServiceHandler
	Admin  tierqv1connect.AdminServiceHandler
	// Messages works only if the server has Options.Messages.
	Messages tierqv1connect.MessageServiceHandler
	// Turn chooses the one of a queue's n partitions that gets the next messages without a key.
	Turn func(ctx context.Context, queue string, n int) uint32
	// GiveBack releases messages of the default group that did not reach their consumer, even if ctx has ended.
	GiveBack func(ctx context.Context, queue string, unsent []*tierqv1.Message)
}

// Services returns the handlers of s.
func (s *Server) Services() Services {
	return Services{
		Queues: queueService{s}, Groups: groupService{s}, Admin: adminService{s}, Messages: messageService{s},
		Turn: s.turn,
		GiveBack: func(ctx context.Context, queue string, unsent []*tierqv1.Message) {
			groupService{s}.giveBack(ctx, queue, DefaultGroup, unsent)
		},
	}
}
