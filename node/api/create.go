package api

import (
	"context"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/node/internal/route"
	"github.com/tierq/tierq/queue/api/declare"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// The catalog and the partitions refuse a create unless every option is equal, defaults included. The host that took
// the call then compares only the options that the request names. So no rule of apply is involved, and a partition may
// be served by an older host.

// createQueue creates a queue, or returns the queue that exists if it satisfies the request.
//
// A create of something that exists costs a refused log entry. The Go client's EnsureQueue and EnsureGroup avoid that
// cost by reading first.
func (s queueService) createQueue(ctx context.Context,
	m *tierqv1.CreateQueueRequest) (*tierqv1.CreateQueueResponse, error) {
	info, created, err := s.backend.CreateQueue(ctx, CreateQueue{
		Name: m.GetName(), Options: queueOptions(m.GetOptions()), Partitions: m.GetPartitions(),
		Replicas: int(m.GetReplicas()), Witnesses: int(m.GetWitnesses()), OperationID: m.GetOperationId(),
		Labels: &m.Labels,
	})
	q := protoQueue(info)
	if code.Is(err, code.QueueExistsMismatch) && info.ID != 0 {
		err = inTenant(ctx, declare.QueueRefusal(m.GetName(), declare.Queue(q, m)))
	}
	return &tierqv1.CreateQueueResponse{Queue: q, Created: created}, err
}

// createIn creates a group in one partition, or returns the group that is there, whatever its policy.
func (s groupService) createIn(ctx context.Context, m *tierqv1.CreateGroupRequest) (*tierqv1.Group, error) {
	start, err := startOf(m.GetStart())
	if err != nil {
		return nil, err
	}
	resp, err := route.One(ctx, s.router, m, func() (*tierqv1.CreateGroupResponse, error) {
		g, err := s.backend.CreateGroup(ctx, CreateGroup{
			Queue: m.GetQueue(), Partition: m.Partition, Name: m.GetName(), Config: groupConfig(m.GetConfig()),
			Start: start, HomeHost: m.GetHomeHost(), OperationID: m.GetOperationId(),
		})
		return &tierqv1.CreateGroupResponse{Group: protoGroup(g)}, err
	})
	switch {
	case err == nil:
		return resp.Msg.GetGroup(), nil
	case apierror.Of(err).Code == code.GroupExistsMismatch:
		return s.existing(ctx, m.GetQueue(), m.GetPartition(), m.GetName())
	}
	return nil, err
}

// createOne is createIn, and refuses a group that differs in an option that the request names.
func (s groupService) createOne(ctx context.Context,
	m *tierqv1.CreateGroupRequest) (*tierqv1.CreateGroupResponse, error) {
	g, err := s.createIn(ctx, m)
	if err == nil {
		reader := ReaderOf(ctx)
		differences := declare.Group(Hidden(reader, g.GetConfig()), Hidden(reader, m.GetConfig()))
		err = inTenant(ctx, declare.GroupRefusal(m.GetQueue(), m.GetName(), differences))
	}
	return &tierqv1.CreateGroupResponse{Group: g}, err
}

// createEverywhere creates a group in every partition. Partition 0 decides about the policy, and the others follow.
// In a partition that is not open the group starts at the beginning, which is behind nothing.
func (s groupService) createEverywhere(ctx context.Context,
	m *tierqv1.CreateGroupRequest) (*connect.Response[tierqv1.CreateGroupResponse], error) {
	var policy *tierqv1.GroupConfig // Everywhere calls partition 0 first, and alone.
	return route.Everywhere(ctx, s.router, m.GetQueue(), m, func(one *tierqv1.CreateGroupRequest,
		p, open int) (*tierqv1.CreateGroupResponse, error) {
		if err := s.fitStart(ctx, one, open); err != nil {
			return nil, err
		}
		if p == 0 {
			out, err := s.createOne(ctx, one)
			policy = out.GetGroup().GetConfig()
			return out, err
		}
		g, err := s.createLike(ctx, one, policy)
		return &tierqv1.CreateGroupResponse{Group: g}, err
	}, route.MergeGroup)
}

// fitStart takes out of one partition's request the start and home that cannot hold there.
func (s groupService) fitStart(ctx context.Context, one *tierqv1.CreateGroupRequest, open int) error {
	if int(one.GetPartition()) >= open {
		one.Start, one.HomeHost = nil, 0
	}
	refused := oneStart(one.GetStart(), open)
	if refused == nil || open == 1 {
		return nil
	}
	// An address is no start for several partitions, but the group may be older than the queue's growth.
	first, err := s.groupIn(ctx, one.GetQueue(), 0, one.GetName())
	if err == nil && first == nil {
		return refused
	}
	one.Start = nil
	return err
}

// createLike gives a partition the group with the policy of partition 0. A group that is there keeps its pause.
func (s groupService) createLike(ctx context.Context, one *tierqv1.CreateGroupRequest,
	policy *tierqv1.GroupConfig) (*tierqv1.Group, error) {
	asked := groupConfig(one.GetConfig())
	if asked.EnsureDefaults(); !proto.Equal(protoGroupConfig(asked), policy) {
		// The policy may change between two tries of a call, and an operation id stands for one command.
		one.Config, one.OperationId = policy, 0
	}
	g, err := s.createIn(ctx, one)
	if err != nil || proto.Equal(g.GetConfig(), policy) {
		return g, err
	}
	return s.follow(ctx, one.GetQueue(), one.GetPartition(), one.GetName(), true)
}

// followTries bounds the changes of other callers that one partition tries to keep up with.
const followTries = 8

// follow gives a group in one partition the policy of partition 0. It ends only when it has read the partition and then
// partition 0, and found them equal. So of several concurrent changes the last one holds in every partition.
func (s groupService) follow(ctx context.Context, queueName string, p uint32, name string,
	keepPause bool) (*tierqv1.Group, error) {
	for range followTries {
		have, err := s.existing(ctx, queueName, p, name)
		if err != nil {
			return nil, err
		}
		first, err := s.existing(ctx, queueName, 0, name)
		if err != nil {
			return nil, err
		}
		if keepPause {
			first.Config.Paused = have.GetConfig().GetPaused()
		}
		if proto.Equal(have.GetConfig(), first.GetConfig()) {
			return have, nil
		}
		_, err = route.Call(ctx, adminService(s).ConfigureGroup, &tierqv1.ConfigureGroupRequest{
			Queue: queueName, Name: name, Partition: &p,
			Config: wholePolicy(first.GetConfig()), ExpectedVersion: have.GetConfigVersion(),
		})
		if err != nil && apierror.Of(err).Code != code.MutationFenced {
			return nil, err
		}
	}
	return nil, code.New(code.MutationFenced, "the policy of group %q keeps changing: read it, and decide again", name)
}

// existing is groupIn for a group that must be there.
func (s groupService) existing(ctx context.Context, queueName string, p uint32, name string) (*tierqv1.Group, error) {
	g, err := s.groupIn(ctx, queueName, p, name)
	if err == nil && g == nil {
		err = code.New(code.UnknownGroup, "%s", advice.NoGroup(TenantOf(ctx), queueName, name))
	}
	return g, err
}

// inTenant adds the caller's tenant to the commands that a new refusal advises. err may be nil.
func inTenant(ctx context.Context, err error) error {
	if e := code.Of(err); e != nil {
		e.Text = advice.Within(advice.Named(TenantOf(ctx)), e.Text)
	}
	return err
}
