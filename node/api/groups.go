package api

import (
	"cmp"
	"context"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/node/internal/route"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// groupService implements tierq.v1.GroupService.
type groupService struct{ *Server }

// maxLease bounds a lease.
const maxLease = 12 * time.Hour

func (s groupService) CreateGroup(ctx context.Context, req *connect.Request[tierqv1.CreateGroupRequest]) (*connect.Response[tierqv1.CreateGroupResponse], error) {
	m := req.Msg
	if err := validGroup("name", m.GetName()); err != nil {
		return nil, err
	}
	if _, err := startOf(m.GetStart()); err != nil {
		return nil, err
	}
	if err := m.GetConfig().GetFilter().Validate(); err != nil {
		return nil, err
	}
	ctx, done, err := s.admitGroup(ctx, m)
	if err != nil {
		return nil, err
	}
	defer done()
	if m.Partition == nil {
		return s.createEverywhere(ctx, m)
	}
	return route.Answer(s.createOne(ctx, m))
}

func (s groupService) ListGroups(ctx context.Context, req *connect.Request[tierqv1.ListGroupsRequest]) (*connect.Response[tierqv1.ListGroupsResponse], error) {
	each := route.Each(s.ListGroups, func(parts []*tierqv1.ListGroupsResponse) *tierqv1.ListGroupsResponse {
		return &tierqv1.ListGroupsResponse{Groups: route.MergeGroups(parts)}
	})
	out, err := route.All(ctx, s.router, req.Msg, each, func() (*tierqv1.ListGroupsResponse, error) {
		return s.listHere(ctx, req.Msg)
	})
	if err == nil {
		s.askHomes(ctx, req.Msg.GetQueue(), req.Msg.Partition, out.Msg.GetGroups())
	}
	return out, err
}

// listHere lists the groups of one partition as this host's replica has them.
func (s groupService) listHere(ctx context.Context, m *tierqv1.ListGroupsRequest) (*tierqv1.ListGroupsResponse, error) {
	groups, err := s.backend.ListGroups(ctx, m.GetQueue(), m.Partition)
	out := &tierqv1.ListGroupsResponse{}
	for _, g := range groups {
		out.Groups = append(out.Groups, protoGroup(g))
	}
	return out, err
}

// homeAnswer bounds the wait for what another host knows as the home of groups.
const homeAnswer = time.Second

// askHomes adds what only the homes of groups know, as far as they answer in time. The hosts of the fleet ask each other
// once: a host that was asked by another one does not ask on. So the host that took a call asks the homes, also if it
// has forwarded the call. A sum over partitions is left alone, because the homes were asked for each part.
func (s groupService) askHomes(ctx context.Context, queueName string, partition Partition, groups []*tierqv1.Group) {
	if s.router.Peer == nil || len(groups) == 0 {
		return
	}
	self, byHome := s.router.Self(), map[uint64]map[uint64]*tierqv1.Group{}
	for _, g := range groups {
		if g.HomeHost == self || g.HomeHost == 0 || len(g.Partitions) > 0 {
			continue
		}
		if byHome[g.HomeHost] == nil {
			byHome[g.HomeHost] = map[uint64]*tierqv1.Group{}
		}
		byHome[g.HomeHost][g.Id], g.HomeUnheard = g, true
	}
	ctx, cancel := context.WithTimeout(ctx, homeAnswer)
	defer cancel()
	var asked sync.WaitGroup
	for host, wanted := range byHome {
		asked.Go(func() {
			m := &tierqv1.ListGroupsRequest{Queue: queueName, Partition: partition}
			resp, _ := route.Ask[tierqv1.ListGroupsResponse](ctx, s.router, host, m)
			copyFromHome(wanted, host, resp.GetGroups())
		})
	}
	asked.Wait()
}

// copyFromHome completes the wanted groups, by id, with what a host tells of those whose home it is.
func copyFromHome(wanted map[uint64]*tierqv1.Group, host uint64, groups []*tierqv1.Group) {
	for _, told := range groups {
		if g := wanted[told.GetId()]; g != nil && told.GetHomeHost() == host {
			g.InFlight, g.WaitingReceives, g.Parked = told.GetInFlight(), told.GetWaitingReceives(), told.GetParked()
			g.Account = route.FitAccount(cmp.Or(told.GetAccount(), g.Account), g)
			if g.HomeUnheard = false; g.Account != nil {
				g.InFlight = g.Account.InFlight
			}
		}
	}
}

func (s groupService) DeleteGroup(ctx context.Context, req *connect.Request[tierqv1.DeleteGroupRequest]) (*connect.Response[tierqv1.DeleteGroupResponse], error) {
	m := req.Msg
	if m.Partition == nil {
		return s.deleteEverywhere(ctx, m)
	}
	return route.One(ctx, s.router, m, func() (*tierqv1.DeleteGroupResponse, error) {
		err := s.backend.DeleteGroup(ctx, m.GetQueue(), m.Partition, groupName(m.GetName()), queue.GroupID(m.GetId()))
		return &tierqv1.DeleteGroupResponse{}, err
	})
}

// oneStart refuses an address as the start of a group in several partitions.
func oneStart(s *tierqv1.Start, n int) error {
	if s.GetAt() == "address" {
		return code.New(code.InvalidArgument, "partition: start.address applies to one partition, and the queue has "+
			"%d: name it, or start by time", n)
	}
	return nil
}

func (s groupService) ResetGroup(ctx context.Context, req *connect.Request[tierqv1.ResetGroupRequest]) (*connect.Response[tierqv1.ResetGroupResponse], error) {
	start, err := startOf(req.Msg.GetStart())
	if err != nil {
		return nil, err
	}
	each := func(ctx context.Context, m *tierqv1.ResetGroupRequest, n int) (*tierqv1.ResetGroupResponse, error) {
		if err := oneStart(m.GetStart(), n); err != nil {
			return nil, err
		}
		return route.ChangeEach(s.ResetGroup, route.MergeGroup)(ctx, m, n)
	}
	return route.All(ctx, s.router, req.Msg, each, func() (*tierqv1.ResetGroupResponse, error) {
		g, err := s.backend.ResetGroup(ctx, req.Msg.GetQueue(), req.Msg.Partition, groupName(req.Msg.GetName()), start)
		return &tierqv1.ResetGroupResponse{Group: protoGroup(g)}, err
	})
}

func (s groupService) MoveGroup(ctx context.Context, req *connect.Request[tierqv1.MoveGroupRequest]) (*connect.Response[tierqv1.MoveGroupResponse], error) {
	if req.Msg.GetToHost() == 0 {
		return nil, code.New(code.InvalidArgument, "to_host: name the host that the group should move to")
	}
	out, err := s.move(ctx, req)
	if err != nil && (code.Is(apierror.Of(err), code.MutationFenced) ||
		s.router.Peer != nil && code.Is(apierror.Of(err), code.QuorumLost)) {
		out, err = s.moveAgain(ctx, req, err)
	}
	if err == nil {
		s.awaitNewHome(ctx, req.Msg)
	}
	return out, err
}

// A move that has met a lost home is repeated every moveAgainEvery for moveAgainFor, or half of the caller's time.
const moveAgainEvery, moveAgainFor = 200 * time.Millisecond, 5 * time.Second

// moveAgain repeats a move whose old home was lost during the call: it has got no answer, or the leader has replaced
// that home first. A move to the present home changes nothing. If no repeat succeeds, the first error stands.
func (s groupService) moveAgain(ctx context.Context, req *connect.Request[tierqv1.MoveGroupRequest],
	first error) (*connect.Response[tierqv1.MoveGroupResponse], error) {
	wait := moveAgainFor
	if end, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(end)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for {
		select {
		case <-ctx.Done():
			return nil, first
		case <-time.After(moveAgainEvery):
		}
		if out, err := s.move(ctx, req); err == nil {
			return out, nil
		}
	}
}

// awaitNewHome has the new home read through a quorum. Until that host has applied the move, it sends consumers back to
// the old home. The move stands whether or not the host answers.
func (s groupService) awaitNewHome(ctx context.Context, moved *tierqv1.MoveGroupRequest) {
	if s.router.Peer == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, homeAnswer)
	defer cancel()
	m := &tierqv1.ListGroupsRequest{Queue: moved.GetQueue(), Partition: moved.Partition}
	if moved.GetToHost() == s.router.Self() {
		_, _ = route.Call(ctx, s.ListGroups, m)
	} else {
		_, _ = route.Ask[tierqv1.ListGroupsResponse](ctx, s.router, moved.GetToHost(), m)
	}
}

func (s groupService) move(ctx context.Context,
	req *connect.Request[tierqv1.MoveGroupRequest]) (*connect.Response[tierqv1.MoveGroupResponse], error) {
	each := route.ChangeEach(s.move, route.MergeGroup)
	return route.All(ctx, s.router, req.Msg, each, func() (*tierqv1.MoveGroupResponse, error) {
		g, err := s.backend.MoveGroup(ctx, req.Msg.GetQueue(), req.Msg.Partition, groupName(req.Msg.GetName()), req.Msg.GetToHost())
		return &tierqv1.MoveGroupResponse{Group: protoGroup(g)}, err
	})
}

// DefaultGroup is the group of receives that name none.
const DefaultGroup = "$default"

func groupName(name string) string {
	if name == "" {
		return DefaultGroup
	}
	return name
}

func validGroup(field, name string) error {
	if name == DefaultGroup {
		return nil
	}
	return validName(field, name)
}

// validName refuses a name that no queue or group may have, naming the field.
func validName(field, name string) error {
	if !queue.ValidName(name) {
		return code.New(code.InvalidName, "%s: %q is not a name: use 1 to %d of A-Z a-z 0-9 . _ - that begin with neither . nor $", field, name, queue.MaxNameBytes)
	}
	return nil
}

func startOf(s *tierqv1.Start) (queue.Start, error) {
	if s.GetAt() == "" && (s.GetAddress() != 0 || s.GetUnixMs() != 0) {
		return queue.Start{}, code.New(code.InvalidArgument, "start.at: it is missing: use address or time")
	}
	switch s.GetAt() {
	case "", "earliest":
		return queue.Start{Kind: queue.StartEarliest}, nil
	case "latest":
		return queue.Start{Kind: queue.StartLatest}, nil
	case "address":
		return queue.Start{Kind: queue.StartAddress, At: s.GetAddress()}, nil
	case "time":
		return queue.Start{Kind: queue.StartTime, At: s.GetUnixMs()}, nil
	}
	return queue.Start{}, code.New(code.InvalidArgument, "start.at: %.32q: use earliest, latest, address or time", s.GetAt())
}

func groupConfig(c *tierqv1.GroupConfig) queue.GroupConfig {
	return queue.GroupConfig{
		LeaseMs: c.GetLeaseMs(), MaxAttempts: c.GetMaxAttempts(), BackoffBaseMs: c.GetBackoffBaseMs(), BackoffFactorPermille: c.GetBackoffFactorPermille(),
		BackoffCapMs: c.GetBackoffCapMs(), JitterPermille: c.GetJitterPermille(), DelaysMs: c.GetDelaysMs(), MaxInFlight: c.GetMaxInFlight(),
		MaxInFlightPerConsumer: c.GetMaxInFlightPerConsumer(), SingleActiveConsumer: c.GetSingleActiveConsumer(), Paused: c.GetPaused(),
		RecordAfterMs:   c.GetRecordAfterMs(),
		DeadLetterQueue: c.GetDeadLetterQueue(),

		KeyBatches: c.GetKeyBatches(), UnlimitedAttempts: c.GetUnlimitedAttempts(),
		DeadAtReceive: c.GetDeadAtReceive(), Fair: c.GetFair(), Limits: limitsOf(c.GetLimits()),
		Filter: filterOf(c.GetFilter()),
	}
}

func protoGroupConfig(c queue.GroupConfig) *tierqv1.GroupConfig {
	return &tierqv1.GroupConfig{
		LeaseMs: c.LeaseMs, MaxAttempts: c.MaxAttempts, BackoffBaseMs: c.BackoffBaseMs, BackoffFactorPermille: c.BackoffFactorPermille,
		BackoffCapMs: c.BackoffCapMs, JitterPermille: c.JitterPermille, DelaysMs: c.DelaysMs, MaxInFlight: c.MaxInFlight,
		MaxInFlightPerConsumer: c.MaxInFlightPerConsumer, SingleActiveConsumer: c.SingleActiveConsumer, Paused: c.Paused,
		RecordAfterMs:   c.RecordAfterMs,
		DeadLetterQueue: c.DeadLetterQueue,

		KeyBatches: c.KeyBatches, UnlimitedAttempts: c.UnlimitedAttempts, DeadAtReceive: c.DeadAtReceive, Fair: c.Fair,
		Limits: ProtoLimits(c.Limits), Filter: ProtoFilter(c.Filter),
	}
}

// Proto returns the group as ListGroups does for one partition.
func (g GroupInfo) Proto() *tierqv1.Group { return protoGroup(g) }

func protoGroup(g GroupInfo) *tierqv1.Group {
	return &tierqv1.Group{
		Queue: g.Queue, Partition: g.Partition, Name: g.Name, Id: uint64(g.ID), Config: protoGroupConfig(g.Config), HomeHost: g.HomeHost, HomeApi: g.HomeAPI,
		Epoch: uint64(g.Epoch), Floor: uint64(g.Floor), Unfinished: g.Counters.Unfinished, Acked: g.Counters.Acked, Dead: g.Counters.Dead,
		Retrying: g.Counters.Retrying - g.Counters.Leased, InFlight: uint64(g.InFlight), WaitingReceives: uint64(g.Waiting),
		ConfigVersion: g.ConfigVersion, StartAddress: uint64(g.Start), Exported: g.Counters.Exported, Expired: g.Counters.Expired,
		Purged: g.Counters.Purged, Cancelled: g.Counters.Cancelled, RetriesTotal: g.Counters.Retries, DeadTotal: g.Counters.DeadTotal,
		RedrivenTotal: g.Counters.Redriven, OldestAddress: uint64(g.Oldest), OldestAgeMs: uint64(g.OldestAge.Milliseconds()),
		Exports: g.Exports, Parked: protoParked(g.Parked), Account: route.ProtoAccount(g.Account),
		Skipped: g.Counters.Skipped, Sifting: g.Unsifted != 0,
		Ends: route.ProtoEnds(&g.Counters), LostLately: g.LostLately,
	}
}
