package api

import (
	"context"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/node/internal/route"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// maxHeldQueues is the bound of the catalog.
const maxHeldQueues = 64

// HoldFunc answers a checked call of HoldLetters.
type HoldFunc func(ctx context.Context, m *tierqv1.HoldLettersRequest) (since uint64, _ error)

// backupService implements tierq.v1.BackupService.
type backupService struct{ hold HoldFunc }

func (s backupService) HoldLetters(ctx context.Context,
	req *connect.Request[tierqv1.HoldLettersRequest]) (*connect.Response[tierqv1.HoldLettersResponse], error) {
	if req.Msg.GetId() == 0 {
		return nil, code.New(code.InvalidArgument, "id: give a random number other than 0")
	}
	for _, name := range req.Msg.GetHeldQueues() {
		if err := validName("held_queues", name); err != nil {
			return nil, err
		}
	}
	if s.hold == nil {
		return nil, code.New(code.LimitReached, "this listener cannot hold dead letters in place for a backup: call "+
			"the API of a full host")
	}
	since, err := s.hold(ctx, req.Msg)
	return route.Answer(&tierqv1.HoldLettersResponse{Since: since}, err)
}
