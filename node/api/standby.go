package api

import (
	"context"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/node/internal/route"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// SetStandbyFunc answers a checked call of SetStandby.
type SetStandbyFunc func(ctx context.Context, host uint64, standby bool) error

// standbyService implements tierq.v1.StandbyService.
type standbyService struct{ set SetStandbyFunc }

func (s standbyService) SetStandby(ctx context.Context,
	req *connect.Request[tierqv1.SetStandbyRequest]) (*connect.Response[tierqv1.SetStandbyResponse], error) {
	if req.Msg.GetHost() == 0 {
		return nil, code.New(code.InvalidArgument, "host: give the id of a full host")
	}
	if s.set == nil {
		return nil, code.New(code.LimitReached, "this listener cannot mark a standby: call the API of a full host")
	}
	return route.Answer(&tierqv1.SetStandbyResponse{}, s.set(ctx, req.Msg.GetHost(), req.Msg.GetStandby()))
}
