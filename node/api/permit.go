package api

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/node/outbox"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// Permit returns a NOT_PERMITTED refusal unless the caller's grants leave any of the roles on a queue. The refusal is
// the same whether the queue exists or not, and names the field in place of the queue.
func Permit(ctx context.Context, field string, roles Role, queueName string) error {
	grants := RightsOf(ctx).Grants
	if grants.Allow(roles, queueName) {
		return nil
	}
	return code.New(code.NotPermitted, "%s: the token lacks the role %s on this queue: ask an operator for that "+
		"grant (the token has %.200s)", field, roleNames[roles], grants)
}

// queueOf returns the queue that a request is about, and the field that names the queue; "" if there is no such field.
func queueOf(m proto.Message) (name, field string) {
	switch m := m.(type) {
	case interface{ GetQueue() string }:
		return m.GetQueue(), "queue"
	case *tierqv1.CreateQueueRequest, *tierqv1.DescribeQueueRequest, *tierqv1.LocateQueueRequest,
		*tierqv1.DeleteQueueRequest, *tierqv1.EnsureQueueRequest:
		return m.(interface{ GetName() string }).GetName(), "name"
	case *tierqv1.GetJobRequest:
		return queueOfJob(m.GetId()), "id"
	case *tierqv1.CancelJobRequest:
		return queueOfJob(m.GetId()), "id"
	case *tierqv1.ConsumeRequest:
		return m.GetStart().GetQueue(), "start.queue"
	case interface{ GetRestore() *tierqv1.Restore }:
		return m.GetRestore().GetName(), "restore.name"
	}
	return "", ""
}

// listsByGrants reports whether a request may name no queue, because its answer leaves out what the grants hide.
func listsByGrants(m proto.Message) bool {
	switch m.(type) {
	case *tierqv1.ListQueuesRequest, *tierqv1.ListGrowthsRequest, *tierqv1.FleetStatusRequest,
		*tierqv1.OverviewRequest, *tierqv1.ListQueueStatsRequest, *tierqv1.GetHistoryRequest:
		return true
	}
	return false
}

// permit holds a request to the caller's grants, at the host that took the call. It may complete the request.
func (s *Server) permit(ctx context.Context, m proto.Message) error {
	rights := RightsOf(ctx)
	if rights.Grants == "" {
		return nil
	}
	err := s.checkGrants(ctx, needed[rights.procedure], m)
	if code.Is(err, code.NotPermitted) {
		s.recordDenied(ctx, m)
	}
	return err
}

func (s *Server) checkGrants(ctx context.Context, roles Role, m proto.Message) error {
	name, field := queueOf(m)
	_, showsRecords := m.(*tierqv1.ShardDiffRequest) // A shard's records name other queues.
	switch {
	case name == "" && listsByGrants(m):
		return nil
	case roles == 0 || field == "" || showsRecords:
		return code.New(code.NotPermitted, "this call needs a token without grants: use a token with a role")
	}
	if err := Permit(ctx, field, roles, name); err != nil {
		return err
	}
	switch m := m.(type) {
	case *tierqv1.PublishRequest:
		for _, one := range m.GetMessages() {
			if err := permitOrigin(ctx, one.GetHeaders()); err != nil {
				return err
			}
		}
	case *tierqv1.CancelJobRequest:
		return cmp.Or(Permit(ctx, field, RoleProduce, name), Permit(ctx, field, RoleConsume, name))
	case *tierqv1.PutScheduleRequest:
		return permitOrigin(ctx, m.GetSpec().GetHeaders())
	case *tierqv1.CreateGroupRequest:
		return s.permitPolicy(ctx, m, 0)
	case *tierqv1.ConfigureGroupRequest:
		return s.permitPolicy(ctx, m, m.GetExpectedVersion())
	}
	return nil
}

// permitOrigin refuses a message that poses as a dead letter of another queue. A redrive would carry it there.
// The queues in which the letter claims to have died before count too.
func permitOrigin(ctx context.Context, headers []*tierqv1.Header) error {
	var m queue.Message
	for _, h := range headers {
		if h.GetName() == outbox.HeaderQueue || h.GetName() == outbox.HeaderReplaced {
			m.Headers = append(m.Headers, queue.Header{Name: h.GetName(), Value: h.GetValue()})
		}
	}
	for hops := 0; len(m.Headers) > 0; hops, m = hops+1, outbox.Original(m) {
		if hops > outbox.MaxHops {
			return code.New(code.InvalidArgument, "header %s: it names more than %d queues: leave it out",
				outbox.HeaderReplaced, outbox.MaxHops)
		}
		for _, h := range m.Headers {
			if h.Name != outbox.HeaderQueue {
				continue
			}
			if err := Permit(ctx, "header "+outbox.HeaderQueue, RoleProduce, string(h.Value)); err != nil {
				return err
			}
		}
	}
	return nil
}

type policyRequest interface {
	GetQueue() string
	GetName() string
	GetPartition() uint32
	GetConfig() *tierqv1.GroupConfig
}

// permitPolicy lets a group name a dead-letter queue to which the caller may publish, or keep the queue that the group
// has. HiddenQueue stands for the latter. A change must not be meant for a later version than the one that is read.
func (s *Server) permitPolicy(ctx context.Context, m policyRequest, version uint64) error {
	named := m.GetConfig().GetDeadLetterQueue()
	refused := Permit(ctx, "config.dead_letter_queue", RoleProduce, named)
	if named == "" || refused == nil {
		return nil
	}
	g, err := groupService{s}.groupIn(ctx, m.GetQueue(), m.GetPartition(), groupName(m.GetName()))
	if err != nil {
		return err
	}
	has := g.GetConfig().GetDeadLetterQueue()
	if has == "" || named != has && named != HiddenQueue || version > g.GetConfigVersion() {
		return refused
	}
	m.GetConfig().DeadLetterQueue = has
	return nil
}
