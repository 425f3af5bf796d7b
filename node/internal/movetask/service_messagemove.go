package movetask

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/node/internal/fleet"
	"github.com/tierq/tierq/node/internal/route"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/code"
)

// MessageMoveService returns the handler of tierq.v1.MessageMoveService. Each call's context names the tenant.
func (t *Tasks) MessageMoveService() tierqv1connect.MessageMoveServiceHandler { return service{t.o} }

// plannedMove is a move that has been checked, without its id and its ends.
type plannedMove struct {
	catalog.MessageMove
	source, target catalog.Queue
}

// planMove looks up and checks what a call names.
func (s service) planMove(ctx context.Context, name string, m *tierqv1.MessageMoveSpec) (p plannedMove, err error) {
	m = cmp.Or(m, &tierqv1.MessageMoveSpec{})
	p.ToQueue, p.ToGroup = cmp.Or(m.GetToQueue(), name), m.GetToGroup()
	role := api.RoleProduce
	if p.ToGroup != "" { // A publish cannot choose a group, or get past its filter.
		role = api.RoleAdmin
	}
	if err := api.Permit(ctx, "spec.to_queue", role, p.ToQueue); err != nil {
		return p, err
	}
	if p.source, err = s.Member.FreshQueue(ctx, name); err != nil {
		return p, err
	}
	if p.target, err = s.Member.Queue(ctx, p.ToQueue); err != nil {
		return p, err
	}
	query, err := proto.MarshalOptions{Deterministic: true}.Marshal(m.GetQuery())
	if err = cmp.Or(err, checkMoveSpec(m, p.source, len(query))); err != nil {
		return p, err
	}
	p.QueueID, p.ToQueueID, p.Query = p.source.ID, p.target.ID, string(query)
	p.KeepDead, p.TakeHeld, p.Rate = m.GetKeepDead(), m.GetTakeHeld(), m.GetRatePerSecond()
	if p.Addresses = slices.Compact(slices.Sorted(slices.Values(m.GetAddresses()))); m.Partition != nil {
		p.OnePartition = m.GetPartition() + 1
	}
	if p.Group, err = s.sourceGroup(ctx, p.source, m); err != nil {
		return p, err
	}
	if p.QueueID == p.ToQueueID && (p.ToGroup == "" || p.ToGroup == p.Group) {
		return p, code.New(code.InvalidArgument, "spec.to_queue, spec.to_group: name another queue, or another group "+
			"of queue %s", name)
	}
	if p.ToGroup != "" {
		_, err = s.findGroup(ctx, p.target, p.ToGroup)
	}
	return p, err
}

func checkMoveSpec(m *tierqv1.MessageMoveSpec, source catalog.Queue, queryBytes int) error {
	named, n := m.GetAddresses(), len(source.Shards)
	has := func(state tierqv1.MessageState) bool { return slices.Contains(m.GetQuery().GetStates(), state) }
	switch {
	case len(named) > catalog.MaxRedriveAddresses:
		return code.New(code.BatchTooLarge, "spec.addresses: %d in one call, at most %d are allowed: split it",
			len(named), catalog.MaxRedriveAddresses)
	case slices.ContainsFunc(named, func(a uint64) bool { return a == 0 || a > uint64(queue.MaxAddress) }):
		return code.New(code.InvalidArgument, "spec.addresses: use 1 to %d", uint64(queue.MaxAddress))
	case len(named) > 0 && queryBytes > 0:
		return code.New(code.InvalidArgument, "spec.addresses, spec.query: give only one of them")
	case len(named) > 0 && m.Partition == nil && n > 1:
		return code.New(code.InvalidArgument, "spec.partition: addresses belong to one partition, and the queue has "+
			"%d: name it", n)
	case uint64(m.GetPartition()) >= uint64(n):
		return code.New(code.UnknownPartition, "spec.partition: %d, the queue has %d, numbered from 0",
			m.GetPartition(), n)
	case queryBytes > catalog.MaxMoveQueryBytes:
		return code.New(code.InvalidArgument, "spec.query: %d bytes, at most %d are allowed", queryBytes,
			catalog.MaxMoveQueryBytes)
	case has(tierqv1.MessageState_MESSAGE_STATE_FINISHED):
		return code.New(code.InvalidArgument, "spec.query.states: a finished message cannot move: leave that state out")
	case has(tierqv1.MessageState_MESSAGE_STATE_READY) != has(tierqv1.MessageState_MESSAGE_STATE_BLOCKED):
		return code.New(code.InvalidArgument, "spec.query.states: a move turns blocked messages into ready ones: "+
			"name both states, or name addresses")
	case m.GetKeepDead() && m.GetToGroup() == "":
		return code.New(code.InvalidArgument, "spec.keep_dead: a dead letter belongs to one group: name it in to_group")
	}
	return nil
}

// sourceGroup returns the group whose messages move, or "" if the queue has no groups. A search that can find nothing
// checks the group and the query.
func (s service) sourceGroup(ctx context.Context, q catalog.Queue, m *tierqv1.MessageMoveSpec) (string, error) {
	group := cmp.Or(m.GetGroup(), api.DefaultGroup)
	if m.GetGroup() == "" && !m.GetQuery().IsAboutGroup() {
		list, err := route.Call(ctx, s.Services.Groups.ListGroups, &tierqv1.ListGroupsRequest{Queue: q.Name})
		if err != nil {
			return "", err
		}
		if len(list.GetGroups()) == 0 {
			group = ""
		}
	}
	_, err := route.Call(ctx, s.Services.Messages.FindMessages, &tierqv1.FindMessagesRequest{
		Queue: q.Name, Group: group, Partition: new(m.GetPartition()), Query: m.GetQuery(), FromAddress: noMessage[0],
	})
	return group, err
}

func (s service) StartMessageMove(ctx context.Context, req *connect.Request[tierqv1.StartMessageMoveRequest],
) (*connect.Response[tierqv1.StartMessageMoveResponse], error) {
	m, err := s.startMove(ctx, req.Msg)
	return route.Answer(&tierqv1.StartMessageMoveResponse{Move: describeMessageMove(m)}, err)
}

func (s service) startMove(ctx context.Context, m *tierqv1.StartMessageMoveRequest) (catalog.MessageMove, error) {
	p, err := s.planMove(ctx, m.GetQueue(), m.GetSpec())
	if err != nil {
		return catalog.MessageMove{}, err
	}
	all, err := s.listMoves(ctx, m.GetQueue(), 0)
	if err != nil {
		return catalog.MessageMove{}, err
	}
	p.ID, p.State = cmp.Or(m.GetOperationId(), 1+rand.Uint64N(idBound)), catalog.TaskRunning
	for _, old := range all {
		same := old.MessageMoveSpec == p.MessageMoveSpec && slices.Equal(old.Addresses, p.Addresses)
		if old.ID == p.ID || same && old.State == catalog.TaskRunning {
			return old, nil
		}
	}
	now, err := s.Now()
	if err != nil {
		return catalog.MessageMove{}, err
	}
	if p.Ends, err = s.lastAddresses(ctx, p); err != nil {
		return catalog.MessageMove{}, err
	}
	p.StartedMs = uint64(now)
	_, err = s.Member.ChangeAndSee(ctx, &catalog.StartMessageMove{Move: p.MessageMove})
	return p.MessageMove, err
}

// lastAddresses returns the last address of each selected partition, and 0 for the others. Later messages are not the
// move's, so it ends although producers keep publishing.
func (s service) lastAddresses(ctx context.Context, p plannedMove) ([]uint64, error) {
	var t catalog.Task
	err := sourceQueue{s.Services, p.source}.measure(ctx, &t)
	for i := range t.Ends {
		if p.OnePartition != 0 && int(p.OnePartition) != i+1 {
			t.Ends[i] = 0
		}
	}
	return t.Ends, err
}

func (s service) CountMessageMove(ctx context.Context, req *connect.Request[tierqv1.CountMessageMoveRequest],
) (*connect.Response[tierqv1.CountMessageMoveResponse], error) {
	m := req.Msg
	p, err := s.planMove(ctx, m.GetQueue(), m.GetSpec())
	if err != nil {
		return nil, err
	}
	choice, err := choiceOf(p.MessageMove)
	if err != nil {
		return nil, err
	}
	at, end := place{m.GetFromPartition(), m.GetFromAddress()}, uint32(len(p.source.Shards))
	if at.partition >= end {
		return nil, code.New(code.UnknownPartition, "from_partition: %d, the queue has %d, numbered from 0",
			at.partition, end)
	}
	if p.OnePartition != 0 {
		at.partition, end = p.OnePartition-1, p.OnePartition
	}
	out := &tierqv1.CountMessageMoveResponse{}
	for stop := time.Now().Add(readFor); at.partition < end; {
		if time.Now().After(stop) {
			out.NextPartition, out.NextAddress = at.partition, max(at.address, 1)
			break
		}
		in := groupPart{Services: s.Services, queue: p.source.Name, group: p.Group, partition: at.partition}
		page, next, err := choice.page(ctx, in, at.address, uint64(queue.MaxAddress), maxPage, false)
		if err != nil {
			return nil, err
		}
		countPage(out, page, p.target)
		if at.address = next; next == 0 {
			at.partition++
		}
	}
	return connect.NewResponse(out), nil
}

func countPage(sum *tierqv1.CountMessageMoveResponse, page []found, target catalog.Queue) {
	for _, m := range page {
		sum.Matched, sum.BodyBytes = sum.Matched+1, sum.BodyBytes+m.GetBodyBytes()
		if m.isHeld() {
			sum.Held++
		}
		if !fitsInto(target, m) {
			sum.TooLarge++
		}
	}
}

func (s service) ListMessageMoves(ctx context.Context, req *connect.Request[tierqv1.ListMessageMovesRequest],
) (*connect.Response[tierqv1.ListMessageMovesResponse], error) {
	all, err := s.listMoves(ctx, req.Msg.GetQueue(), req.Msg.GetId())
	out := &tierqv1.ListMessageMovesResponse{}
	for _, m := range all {
		out.Moves = append(out.Moves, describeMessageMove(m))
	}
	return route.Answer(out, err)
}

// listMoves returns the moves out of a queue, or the one with an id that is not 0. The read is linearizable.
func (s service) listMoves(ctx context.Context, name string, id uint64) ([]catalog.MessageMove, error) {
	v, err := s.Catalog.ReadCatalog(ctx)
	if err != nil {
		return nil, err
	}
	q, ok := fleet.QueueIn(ctx, v, name)
	if !ok {
		return nil, fleet.UnknownQueue(ctx, v, name)
	}
	if id == 0 {
		return v.MessageMoves(q.ID), nil
	}
	if m, ok := v.MessageMove(q.ID, id); ok {
		return []catalog.MessageMove{m}, nil
	}
	return nil, code.New(code.InvalidArgument, "id: queue %s remembers no move %d: list its moves", name, id)
}

func (s service) CancelMessageMove(ctx context.Context, req *connect.Request[tierqv1.CancelMessageMoveRequest],
) (*connect.Response[tierqv1.CancelMessageMoveResponse], error) {
	all, err := s.listMoves(ctx, req.Msg.GetQueue(), req.Msg.GetId())
	if err == nil && req.Msg.GetId() == 0 {
		err = code.New(code.InvalidArgument, "id: name a move that the list of the queue's moves shows")
	}
	if err != nil {
		return nil, err
	}
	m := all[0]
	if m.State == catalog.TaskRunning {
		_, err = s.Member.ChangeAndSee(ctx, &catalog.CancelMessageMove{QueueID: m.QueueID, ID: m.ID})
		if now, ok := s.Member.View().MessageMove(m.QueueID, m.ID); ok {
			m = now
		}
	}
	return route.Answer(&tierqv1.CancelMessageMoveResponse{Move: describeMessageMove(m)}, err)
}

func describeMessageMove(m catalog.MessageMove) *tierqv1.MessageMove {
	out := &tierqv1.MessageMove{
		Id: m.ID, StartedUnixMs: m.StartedMs, State: tierqv1.MessageMoveState(m.State), Moved: m.Moved,
		Spec: &tierqv1.MessageMoveSpec{
			Group: m.Group, Addresses: m.Addresses, ToQueue: m.ToQueue, ToGroup: m.ToGroup, KeepDead: m.KeepDead,
			TakeHeld: m.TakeHeld, RatePerSecond: m.Rate,
		},
	}
	if query := new(tierqv1.MessageQuery); m.Query != "" && proto.Unmarshal([]byte(m.Query), query) == nil {
		out.Spec.Query = query
	}
	if m.OnePartition != 0 {
		out.Spec.Partition = new(m.OnePartition - 1)
	}
	if m.Counted {
		out.Total = new(max(m.Total, m.Moved))
	}
	if m.Code != 0 {
		out.Problem = apierror.Detail(code.New(m.Code, "%s", strings.ToValidUTF8(m.Problem, "")))
	}
	return out
}
