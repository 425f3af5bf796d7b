package api

import (
	"context"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/node/internal/route"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/code"
)

// callAsCaller makes a call as if the caller of ctx had sent it: with the check of the role and the grants, the records
// in the audit log, and without the names that the grants hide. An error is a *code.Error.
func callAsCaller[Req, Resp any](ctx context.Context, s *Server, procedure string, h route.Handler[Req, Resp],
	m *Req) (*Resp, error) {
	rights, msg := RightsOf(ctx), any(m).(proto.Message)
	rights.procedure = procedure
	ctx = WithRights(ctx, rights)
	if role, name := neededBy(procedure); rights.ByToken && !rights.Has(role) {
		s.recordDenied(ctx, msg)
		return nil, lacksRole(name)
	}
	if err := s.permit(ctx, msg); err != nil {
		return nil, apierror.Of(err)
	}
	req := connect.NewRequest(m)
	serve := func(ctx context.Context, _ connect.AnyRequest) (connect.AnyResponse, error) { return h(ctx, req) }
	resp, err := s.serveRecorded(ctx, req, s.withPreview(serve))
	if err != nil {
		return nil, apierror.Of(err)
	}
	rights.Grants.hideAnswer(resp.Any().(proto.Message))
	return resp.Any().(*Resp), nil
}

// afterChange returns the error of a call that has changed something before it failed. err may be nil.
func afterChange(err error) error {
	if err == nil {
		return nil
	}
	e := *apierror.Of(err)
	e.Effect = code.EffectMaybe
	return &e
}

// callerFleet implements ensure.Fleet with callAsCaller.
type callerFleet struct{ *Server }

func (f callerFleet) LookUpQueue(ctx context.Context, name string) (*tierqv1.Queue, error) {
	page, err := callAsCaller(ctx, f.Server, tierqv1connect.QueueServiceListQueuesProcedure,
		queueService(f).ListQueues, &tierqv1.ListQueuesRequest{Prefix: name, Limit: 1})
	if queues := page.GetQueues(); len(queues) > 0 && queues[0].Name == name { // It sorts before all longer names.
		return queues[0], nil
	}
	return nil, err
}

func (f callerFleet) LocateQueue(ctx context.Context, name string) (*tierqv1.LocateQueueResponse, error) {
	return callAsCaller(ctx, f.Server, tierqv1connect.QueueServiceLocateQueueProcedure,
		queueService(f).LocateQueue, &tierqv1.LocateQueueRequest{Name: name})
}

func (f callerFleet) CreateQueue(ctx context.Context,
	m *tierqv1.CreateQueueRequest) (*tierqv1.CreateQueueResponse, error) {
	return callAsCaller(ctx, f.Server, tierqv1connect.QueueServiceCreateQueueProcedure, queueService(f).CreateQueue, m)
}

func (f callerFleet) ConfigureQueue(ctx context.Context, queue string,
	options *tierqv1.QueueOptions) (*tierqv1.Queue, error) {
	out, err := callAsCaller(ctx, f.Server, tierqv1connect.AdminServiceConfigureQueueProcedure,
		adminService(f).ConfigureQueue, &tierqv1.ConfigureQueueRequest{Queue: queue, Options: options})
	return out.GetQueue(), err
}

func (f callerFleet) Grow(ctx context.Context, m *tierqv1.GrowQueueRequest) (*tierqv1.GrowQueueResponse, error) {
	return callAsCaller(ctx, f.Server, tierqv1connect.AdminServiceGrowQueueProcedure, adminService(f).GrowQueue, m)
}

func (f callerFleet) ListGroups(ctx context.Context, queue string) ([]*tierqv1.Group, error) {
	out, err := callAsCaller(ctx, f.Server, tierqv1connect.GroupServiceListGroupsProcedure,
		groupService(f).ListGroups, &tierqv1.ListGroupsRequest{Queue: queue})
	return out.GetGroups(), err
}

func (f callerFleet) CreateGroup(ctx context.Context, m *tierqv1.CreateGroupRequest) (*tierqv1.Group, error) {
	out, err := callAsCaller(ctx, f.Server, tierqv1connect.GroupServiceCreateGroupProcedure,
		groupService(f).CreateGroup, m)
	return out.GetGroup(), err
}

func (f callerFleet) ConfigureGroup(ctx context.Context, queue, name string, config *tierqv1.GroupConfig,
	version uint64) (*tierqv1.Group, error) {
	m := &tierqv1.ConfigureGroupRequest{Queue: queue, Name: name, Config: config, ExpectedVersion: version}
	out, err := callAsCaller(ctx, f.Server, tierqv1connect.AdminServiceConfigureGroupProcedure,
		adminService(f).ConfigureGroup, m)
	return out.GetGroup(), err
}

func (f callerFleet) LookUpSchedule(ctx context.Context, queue, name string) (*tierqv1.Schedule, error) {
	if f.schedules == nil {
		return nil, code.New(code.InvalidArgument, "this server has no schedules")
	}
	page, err := callAsCaller(ctx, f.Server, tierqv1connect.ScheduleServiceListSchedulesProcedure,
		scheduleService(f).ListSchedules, &tierqv1.ListSchedulesRequest{Queue: queue, Name: name})
	switch {
	case code.Is(err, code.UnknownSchedule):
		return nil, nil
	case err != nil || len(page.Schedules) == 0:
		return nil, err
	}
	return page.Schedules[0], nil
}

func (f callerFleet) PutSchedule(ctx context.Context,
	m *tierqv1.PutScheduleRequest) (*tierqv1.PutScheduleResponse, error) {
	return callAsCaller(ctx, f.Server, tierqv1connect.ScheduleServicePutScheduleProcedure,
		scheduleService(f).PutSchedule, m)
}
