package api

import (
	"context"
	"time"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/node/internal/route"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// MaxRepairPause bounds one pause of a host's repair.
const MaxRepairPause = 30 * 24 * time.Hour

// Layouts answers tierq.v1.LayoutService. The requests are checked.
type Layouts interface {
	// ChangeLayout changes a queue of the caller's tenant, or with an empty name the whole fleet.
	ChangeLayout(ctx context.Context, queue string, c *tierqv1.LayoutChange) (*tierqv1.ChangeLayoutResponse, error)
	// PauseRepair ends the pause if d is 0.
	PauseRepair(ctx context.Context, host uint64, d time.Duration) (*tierqv1.PauseRepairResponse, error)
}

// layoutService implements tierq.v1.LayoutService.
type layoutService struct{ layouts Layouts }

func (s layoutService) ChangeLayout(ctx context.Context,
	req *connect.Request[tierqv1.ChangeLayoutRequest]) (*connect.Response[tierqv1.ChangeLayoutResponse], error) {
	if err := validName("queue", req.Msg.GetQueue()); err != nil {
		return nil, err
	}
	return route.Answer(s.change(ctx, req.Msg.GetQueue(), req.Msg.GetChange()))
}

func (s layoutService) ChangeFleetLayout(ctx context.Context,
	req *connect.Request[tierqv1.ChangeFleetLayoutRequest]) (*connect.Response[tierqv1.ChangeLayoutResponse], error) {
	return route.Answer(s.change(ctx, "", req.Msg.GetChange()))
}

func (s layoutService) change(ctx context.Context, queue string,
	c *tierqv1.LayoutChange) (*tierqv1.ChangeLayoutResponse, error) {
	switch {
	case c.GetReplicas() == 0 && c.GetWitnesses() != 0:
		return nil, code.New(code.InvalidArgument, "change.witnesses needs change.replicas: use 2 with 1 witness")
	case c.GetReplicas() != 0 && c.GetCancel():
		return nil, code.New(code.InvalidArgument, "change.cancel returns to the former layout: leave replicas out")
	}
	res, err := s.layouts.ChangeLayout(ctx, queue, c)
	if !RightsOf(ctx).Has(RoleOperator) {
		for _, h := range res.GetHosts() {
			h.Room = 0
		}
	}
	return res, err
}

func (s layoutService) PauseRepair(ctx context.Context,
	req *connect.Request[tierqv1.PauseRepairRequest]) (*connect.Response[tierqv1.PauseRepairResponse], error) {
	m := req.Msg
	switch ms := m.GetForMs(); {
	case m.GetHost() == 0:
		return nil, code.New(code.InvalidArgument, "host: name one")
	case m.GetCancel() && ms != 0:
		return nil, code.New(code.InvalidArgument, "cancel ends the pause: leave for_ms out")
	case !m.GetCancel() && (ms < 1000 || ms > uint64(MaxRepairPause.Milliseconds())):
		return nil, code.New(code.InvalidArgument, "for_ms: %d: use 1 second to 30 days", ms)
	}
	return route.Answer(s.layouts.PauseRepair(ctx, m.GetHost(), time.Duration(m.GetForMs())*time.Millisecond))
}
