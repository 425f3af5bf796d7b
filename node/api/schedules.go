package api

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/node/internal/route"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// Schedules is what tierq.v1.ScheduleService needs of a host. Its rules are the Backend's, and any replica answers.
type Schedules interface {
	// ListSchedules lists schedules of the partition that r names: one more than its limit, if there are more.
	ListSchedules(ctx context.Context, r *tierqv1.ListSchedulesRequest) ([]*tierqv1.Schedule, error)
	PutSchedule(ctx context.Context, queue, name string, spec queue.ScheduleSpec) (*tierqv1.PutScheduleResponse, error)
	PauseSchedule(ctx context.Context, queue, name string, paused bool) (*tierqv1.Schedule, error)
	DeleteSchedule(ctx context.Context, queue, name string) error
}

// maxSchedulePage keeps a page of the largest schedules below the size of an answer.
const maxSchedulePage = 200

// PartitionOfSchedule returns the one of a queue's n partitions that keeps a schedule.
func PartitionOfSchedule(name string, ordering queue.Ordering, n int) uint32 {
	if ordering != queue.OrderKey {
		return 0
	}
	return tierqv1.PartitionOfKey([]byte(name), uint32(n))
}

// UnknownSchedule refuses a call about a schedule that does not exist.
func UnknownSchedule(tenant, queueName, name string) error {
	return code.New(code.UnknownSchedule, "queue %q has no schedule %q: %s names its schedules", queueName, name,
		advice.In(tenant, "tierq schedule list %s", queueName))
}

// scheduleService implements tierq.v1.ScheduleService.
type scheduleService struct{ *Server }

func (s scheduleService) PutSchedule(ctx context.Context,
	req *connect.Request[tierqv1.PutScheduleRequest]) (*connect.Response[tierqv1.PutScheduleResponse], error) {
	m := req.Msg
	spec, err := ScheduleSpecOf(m.GetSpec())
	if err = cmp.Or(validName("name", m.GetName()), err); err != nil {
		return nil, err
	}
	m.Spec = m.Spec.Canonical() // The call may be forwarded to a host that reads no other spelling.
	return route.One(ctx, s.router, m, func() (*tierqv1.PutScheduleResponse, error) {
		return s.schedules.PutSchedule(ctx, m.GetQueue(), m.GetName(), spec)
	})
}

func (s scheduleService) DeleteSchedule(ctx context.Context,
	req *connect.Request[tierqv1.DeleteScheduleRequest]) (*connect.Response[tierqv1.DeleteScheduleResponse], error) {
	return route.One(ctx, s.router, req.Msg, func() (*tierqv1.DeleteScheduleResponse, error) {
		return &tierqv1.DeleteScheduleResponse{}, s.schedules.DeleteSchedule(ctx, req.Msg.GetQueue(), req.Msg.GetName())
	})
}

func (s scheduleService) PauseSchedule(ctx context.Context,
	req *connect.Request[tierqv1.PauseScheduleRequest]) (*connect.Response[tierqv1.PauseScheduleResponse], error) {
	return route.One(ctx, s.router, req.Msg, func() (*tierqv1.PauseScheduleResponse, error) {
		schedule, err := s.schedules.PauseSchedule(ctx, req.Msg.GetQueue(), req.Msg.GetName(), true)
		return &tierqv1.PauseScheduleResponse{Schedule: schedule}, err
	})
}

func (s scheduleService) ResumeSchedule(ctx context.Context,
	req *connect.Request[tierqv1.ResumeScheduleRequest]) (*connect.Response[tierqv1.ResumeScheduleResponse], error) {
	return route.One(ctx, s.router, req.Msg, func() (*tierqv1.ResumeScheduleResponse, error) {
		schedule, err := s.schedules.PauseSchedule(ctx, req.Msg.GetQueue(), req.Msg.GetName(), false)
		return &tierqv1.ResumeScheduleResponse{Schedule: schedule}, err
	})
}

// RunSchedule is an ordinary publish, so the tenant's quotas hold.
func (s scheduleService) RunSchedule(ctx context.Context,
	req *connect.Request[tierqv1.RunScheduleRequest]) (*connect.Response[tierqv1.RunScheduleResponse], error) {
	m := req.Msg
	now, err := s.now()
	if err = cmp.Or(validName("name", m.GetName()), err); err != nil {
		return nil, err
	}
	found, err := route.Call(ctx, s.ListSchedules,
		&tierqv1.ListSchedulesRequest{Queue: m.GetQueue(), Name: m.GetName()})
	if err != nil {
		return nil, err
	}
	schedule := found.GetSchedules()[0]
	message := schedule.MessageAt(uint64(now))
	if m.GetOperationId() != 0 {
		message.DedupId = fmt.Appendf(nil, "%s/%s/%d", tierqv1.ScheduleHeader, m.GetName(), m.GetOperationId())
	}
	out, err := route.Call(ctx, queueService(s).Publish, &tierqv1.PublishRequest{
		Queue: m.GetQueue(), Partition: &schedule.Partition, Messages: []*tierqv1.OutMessage{message},
	})
	if err != nil {
		return nil, err
	}
	r := out.GetResults()[0]
	if r.GetCode() != 0 {
		return nil, code.New(code.Code(r.GetCode()), "%s", r.GetText())
	}
	return connect.NewResponse(&tierqv1.RunScheduleResponse{Partition: r.GetPartition(), Address: r.GetAddress()}), nil
}

func (s scheduleService) ListSchedules(ctx context.Context,
	req *connect.Request[tierqv1.ListSchedulesRequest]) (*connect.Response[tierqv1.ListSchedulesResponse], error) {
	m := req.Msg
	if m.GetLimit() > maxSchedulePage {
		return nil, code.New(code.InvalidArgument, "limit: %d, at most %d are allowed", m.GetLimit(), maxSchedulePage)
	}
	m.Limit = cmp.Or(m.GetLimit(), defaultPage)
	q, err := s.backend.LocateQueue(ctx, m.GetQueue())
	if err != nil {
		return nil, err
	}
	switch n := len(q.Partitions); {
	case m.Partition != nil:
	case m.GetName() == "" && q.Options.Ordering == queue.OrderKey && n > 1:
		return route.Answer(route.Each(s.ListSchedules, mergeSchedules(int(m.GetLimit())))(ctx, m, n))
	default:
		m.Partition = new(PartitionOfSchedule(m.GetName(), q.Options.Ordering, n))
	}
	if out := s.listAtLeader(ctx, m, q); out != nil {
		return connect.NewResponse(out), nil
	}
	return route.One(ctx, s.router, m, func() (*tierqv1.ListSchedulesResponse, error) {
		list, err := s.schedules.ListSchedules(ctx, m)
		return schedulePage(list, int(m.GetLimit()), false), err
	})
}

// listAtLeader asks another host that leads the partition, because only that host knows the refusals. It returns nil
// without an answer.
func (s scheduleService) listAtLeader(ctx context.Context, m *tierqv1.ListSchedulesRequest,
	q QueueInfo) *tierqv1.ListSchedulesResponse {
	if int(m.GetPartition()) >= len(q.Partitions) || s.router.Peer == nil {
		return nil
	}
	leader := q.Partitions[m.GetPartition()].LeaderHost
	if leader == 0 || leader == s.router.Self() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, homeAnswer)
	defer cancel()
	out, _ := route.Ask[tierqv1.ListSchedulesResponse](ctx, s.router, leader, m)
	return out
}

func mergeSchedules(limit int) func([]*tierqv1.ListSchedulesResponse) *tierqv1.ListSchedulesResponse {
	return func(parts []*tierqv1.ListSchedulesResponse) *tierqv1.ListSchedulesResponse {
		var all []*tierqv1.Schedule
		more := false
		for _, part := range parts {
			all, more = append(all, part.GetSchedules()...), more || part.GetNextAfter() != ""
		}
		slices.SortFunc(all, func(a, b *tierqv1.Schedule) int { return cmp.Compare(a.GetName(), b.GetName()) })
		return schedulePage(all, limit, more)
	}
}

// schedulePage cuts a list. more says that schedules follow even if the list fits.
func schedulePage(list []*tierqv1.Schedule, limit int, more bool) *tierqv1.ListSchedulesResponse {
	page := &tierqv1.ListSchedulesResponse{Schedules: list[:min(len(list), limit)]}
	if more || len(list) > limit {
		page.NextAfter = list[limit-1].GetName()
	}
	return page
}

// TooManySchedules is the refusal of a schedule beyond queue.MaxSchedules.
func TooManySchedules(tenant, queueName string) error {
	return code.New(code.LimitReached, "the partition has %d schedules, which is its limit: delete one that %s shows, "+
		"or use another queue", queue.MaxSchedules, advice.In(tenant, "tierq schedule list %s", queueName))
}

// ScheduleAhead says what to do about a schedule that has fired a time of the future.
func ScheduleAhead(tenant, queueName, name string) string {
	return "a wrong clock has moved schedule " + name + " into the future, and nothing fires until then: run " +
		advice.In(tenant, "tierq schedule resume %s %s", queueName, name)
}

// ScheduleSkipping says what a schedule with the field Skipping waits for. paused is about the first of those groups.
func ScheduleSkipping(tenant string, s *tierqv1.Schedule, paused bool) string {
	text := fmt.Sprintf("schedule %s has skipped %d runs in a row, because ", s.Name, s.Skipping.Runs)
	if len(s.Skipping.Groups) == 0 {
		return text + "the queue has no group: start a consumer"
	}
	if paused {
		text += "the paused "
	}
	group, address := s.Skipping.Groups[0], s.Skipping.Address
	return fmt.Sprintf("%sgroup %s has not finished message %d: see %s", text, group, address,
		advice.In(tenant, "tierq group explain %s %s %d --partition %d", s.Queue, group, address, s.Partition))
}
