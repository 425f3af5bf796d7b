package api

import (
	"context"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/node/internal/route"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// ReplicateFunc answers the call of tierq.v1.ReplicationService.
type ReplicateFunc func(ctx context.Context, dryRun bool) (*tierqv1.ReplicateResponse, error)

// replicationService implements tierq.v1.ReplicationService.
type replicationService struct{ replicate ReplicateFunc }

func (s replicationService) Replicate(ctx context.Context,
	req *connect.Request[tierqv1.ReplicateRequest]) (*connect.Response[tierqv1.ReplicateResponse], error) {
	return route.Answer(s.replicate(ctx, req.Msg.GetDryRun()))
}
