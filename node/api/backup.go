package api

import (
	"context"
	"time"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/node/internal/route"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// maxHeldQueues is the bound of the catalog.
const maxHeldQueues = 64

// maxBackupAge bounds how long a recorded backup may have taken.
const maxBackupAge = 30 * 24 * time.Hour

// HoldFunc answers a checked call of HoldLetters.
type HoldFunc func(ctx context.Context, m *tierqv1.HoldLettersRequest) (since uint64, _ error)

// RecordBackupFunc answers a checked call of RecordBackup.
type RecordBackupFunc func(ctx context.Context, m *tierqv1.RecordBackupRequest) error

// backupService implements tierq.v1.BackupService.
type backupService struct {
	hold   HoldFunc
	record RecordBackupFunc
}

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

func (s backupService) RecordBackup(ctx context.Context,
	req *connect.Request[tierqv1.RecordBackupRequest]) (*connect.Response[tierqv1.RecordBackupResponse], error) {
	if req.Msg.GetAgeMs() > uint64(maxBackupAge.Milliseconds()) {
		return nil, code.New(code.InvalidArgument, "age_ms: it is more than 30 days: take a new backup")
	}
	if s.record == nil {
		return nil, code.New(code.LimitReached, "this listener cannot record a backup: call the API of a full host")
	}
	return route.Answer(&tierqv1.RecordBackupResponse{}, s.record(ctx, req.Msg))
}
