package api

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/node/internal/route"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// A queue that grows has partitions that are not open yet (node/internal/fleet/DESIGN.md#growth). Nothing is published
// into them or received from them, but the queue's groups are made in them, so that no message comes before the groups
// that it is for.

// Partitions are a queue's shards by partition; those from Open on are not open yet.
type Partitions struct {
	Shards []uint64
	Open   int
}

// groupIn finds a group in one partition; nil if it is not there.
func (s groupService) groupIn(ctx context.Context, queueName string, p uint32, name string) (*tierqv1.Group, error) {
	list, err := s.groupsIn(ctx, queueName, p)
	return list[name], err
}

// groupsIn lists the groups of one partition by name, without asking their homes.
func (s groupService) groupsIn(ctx context.Context, queueName string, p uint32) (map[string]*tierqv1.Group, error) {
	m := &tierqv1.ListGroupsRequest{Queue: queueName, Partition: &p}
	resp, err := route.One(ctx, s.router, m, func() (*tierqv1.ListGroupsResponse, error) { return s.listHere(ctx, m) })
	if err != nil {
		return nil, err
	}
	out := map[string]*tierqv1.Group{}
	for _, g := range resp.Msg.GetGroups() {
		out[g.GetName()] = g
	}
	return out, nil
}

// deleteEverywhere deletes a group. Where it was deleted before, by a call that failed half way, it need not be.
func (s groupService) deleteEverywhere(ctx context.Context, m *tierqv1.DeleteGroupRequest) (*connect.Response[tierqv1.DeleteGroupResponse], error) {
	var deleted atomic.Bool
	var unknown atomic.Pointer[error]
	resp, err := route.Everywhere(ctx, s.router, m.GetQueue(), m, func(one *tierqv1.DeleteGroupRequest,
		_, _ int) (*tierqv1.DeleteGroupResponse, error) {
		_, err := route.Retry(ctx, func() (*tierqv1.DeleteGroupResponse, error) {
			return route.Call(ctx, s.DeleteGroup, one)
		})
		if err == nil {
			deleted.Store(true)
		} else if apierror.Of(err).Code == code.UnknownGroup {
			unknown.Store(&err)
			return &tierqv1.DeleteGroupResponse{}, nil
		}
		return &tierqv1.DeleteGroupResponse{}, err
	}, func(parts []*tierqv1.DeleteGroupResponse) *tierqv1.DeleteGroupResponse { return parts[0] })
	if err == nil && !deleted.Load() {
		return nil, *unknown.Load()
	}
	return resp, err
}

// configureEverywhere replaces a group's policy. The version of partition 0 decides; the others follow whatever version they are at, so
// that a call that failed half way is mended by the next.
func (s adminService) configureEverywhere(ctx context.Context, m *tierqv1.ConfigureGroupRequest) (*connect.Response[tierqv1.ConfigureGroupResponse], error) {
	name := groupName(m.GetName())
	return route.Everywhere(ctx, s.router, m.GetQueue(), m, func(one *tierqv1.ConfigureGroupRequest,
		p, _ int) (*tierqv1.ConfigureGroupResponse, error) {
		if p == 0 {
			return s.configureFirst(ctx, one)
		}
		g, err := route.Retry(ctx, func() (*tierqv1.Group, error) {
			return groupService(s).follow(ctx, m.GetQueue(), uint32(p), name, false)
		})
		return &tierqv1.ConfigureGroupResponse{Group: g}, err
	}, route.MergeGroup)
}

// configureFirst changes the policy in partition 0. A call that finds its own change there succeeds, because it may be
// the repeat of a call that has failed in another partition.
func (s adminService) configureFirst(ctx context.Context,
	one *tierqv1.ConfigureGroupRequest) (*tierqv1.ConfigureGroupResponse, error) {
	out, refused := route.Call(ctx, s.ConfigureGroup, one)
	if refused == nil || apierror.Of(refused).Code != code.MutationFenced {
		return out, refused
	}
	have, err := groupService(s).existing(ctx, one.GetQueue(), 0, groupName(one.GetName()))
	if err != nil {
		return nil, err
	}
	asked := groupConfig(one.GetConfig())
	if asked.EnsureDefaults(); one.GetConfig().GetLimits() == nil {
		asked.Limits = limitsOf(have.GetConfig().GetLimits())
	}
	if one.GetConfig().GetFilter() == nil {
		asked.Filter = filterOf(have.GetConfig().GetFilter())
	}
	if have.GetConfigVersion() != one.GetExpectedVersion()+1 || !proto.Equal(protoGroupConfig(asked), have.GetConfig()) {
		return nil, refused
	}
	return &tierqv1.ConfigureGroupResponse{Group: have}, nil
}

// MatchGroups makes the groups of a queue's partitions from..to-1 those of partition 0, with its policies, and says whether they were so
// before. Groups that partition 0 does not have are deleted if closed says that the partitions are not open: calls about groups are made in
// partition 0 first, so one that is in another partition and, as a later look tells, not in partition 0 was deleted there. In a partition
// that is open none is deleted: somebody may be making it again.
func (s *Server) MatchGroups(ctx context.Context, queueName string, from, to int, closed bool) (level bool, err error) {
	ctx = withGroupsAdmitted(ctx) // GrowQueue has counted the copies.
	g := &matching{s: groupService{s}, queue: queueName, closed: closed}
	have := make([]map[string]*tierqv1.Group, to)
	for p := from; p < to; p++ {
		if have[p], err = g.s.groupsIn(ctx, queueName, uint32(p)); err != nil {
			return false, route.OfPartition(uint32(p), err)
		}
	}
	want, err := g.s.groupsIn(ctx, queueName, 0)
	if err != nil {
		return false, route.OfPartition(0, err)
	}
	for p := from; p < to; p++ {
		if err := g.match(ctx, uint32(p), have[p], want); err != nil {
			return false, route.OfPartition(uint32(p), err)
		}
	}
	if g.changes > 0 || s.copyHold == nil {
		return g.changes == 0, nil
	}
	for name := range want {
		if err := s.copyHold(ctx, queueName, name, from, to); err != nil {
			return false, err
		}
	}
	return true, nil
}

// CopyHoldFunc gives the partitions from..to-1 the hold that a group has in partition 0, if any.
type CopyHoldFunc func(ctx context.Context, queueName, group string, from, to int) error

// matching is one look at all groups.
type matching struct {
	s       groupService
	queue   string
	closed  bool
	changes int
}

func (g *matching) match(ctx context.Context, p uint32, have, want map[string]*tierqv1.Group) error {
	for name, w := range want {
		h := have[name]
		switch {
		case h == nil:
			_, err := g.s.CreateGroup(ctx, connect.NewRequest(&tierqv1.CreateGroupRequest{Queue: g.queue, Name: name, Config: w.GetConfig(), Partition: &p}))
			if err != nil {
				return err
			}
		case !proto.Equal(h.GetConfig(), w.GetConfig()):
			_, err := adminService(g.s).ConfigureGroup(ctx, connect.NewRequest(&tierqv1.ConfigureGroupRequest{
				Queue: g.queue, Name: name, Config: wholePolicy(w.GetConfig()), ExpectedVersion: h.GetConfigVersion(),
				Partition: &p,
			}))
			if err != nil {
				return err
			}
		default:
			continue
		}
		g.changes++
	}
	for name, h := range have {
		if want[name] == nil && g.closed {
			if err := g.delete(ctx, p, h); err != nil {
				return err
			}
		}
	}
	return nil
}

func (g *matching) delete(ctx context.Context, p uint32, h *tierqv1.Group) error {
	g.changes++
	_, err := g.s.DeleteGroup(ctx, connect.NewRequest(&tierqv1.DeleteGroupRequest{Queue: g.queue, Name: h.GetName(), Partition: &p, Id: h.GetId()}))
	if err != nil && apierror.Of(err).Code == code.UnknownGroup {
		return nil
	}
	return err
}

// GrowQueue begins or cancels a growth; the catalog decides.
func (s adminService) GrowQueue(ctx context.Context, req *connect.Request[tierqv1.GrowQueueRequest]) (*connect.Response[tierqv1.GrowQueueResponse], error) {
	m := req.Msg
	if m.GetCancel() == (m.GetPartitions() != 0) {
		return nil, code.New(code.InvalidArgument, "partitions, cancel: give exactly one of them")
	}
	grow := s.backend.CancelGrowth
	if !m.GetCancel() {
		grow = func(ctx context.Context, name string) (QueueInfo, error) {
			return s.backend.GrowQueue(ctx, name, m.GetPartitions())
		}
	}
	return route.One(ctx, s.router, m, func() (*tierqv1.GrowQueueResponse, error) {
		info, err := grow(ctx, m.GetQueue())
		return &tierqv1.GrowQueueResponse{Queue: protoQueue(info)}, err
	})
}

// Growth is a queue that grows; see tierqv1.Growth.
type Growth struct {
	Queue     string
	From, To  int
	Phase     string
	Begun     time.Time // zero: not known
	For       time.Duration
	Waits     string
	Shard     uint64
	Partition uint32
	Host      uint64
}

// ListGrowths tells how far growths are.
func (s adminService) ListGrowths(ctx context.Context, req *connect.Request[tierqv1.ListGrowthsRequest]) (*connect.Response[tierqv1.ListGrowthsResponse], error) {
	resp, err := route.One(ctx, s.router, req.Msg, func() (*tierqv1.ListGrowthsResponse, error) {
		list, err := s.backend.Growths(ctx, req.Msg.GetQueue())
		out := &tierqv1.ListGrowthsResponse{}
		for _, g := range list {
			out.Growths = append(out.Growths, g.Proto())
		}
		return out, err
	})
	if err == nil {
		hidden := func(g *tierqv1.Growth) bool { return !RightsOf(ctx).Grants.Show(g.GetQueue()) }
		resp.Msg.Growths = slices.DeleteFunc(resp.Msg.Growths, hidden)
	}
	return resp, err
}

// Proto returns the growth as ListGrowths does.
func (g Growth) Proto() *tierqv1.Growth {
	one := &tierqv1.Growth{
		Queue: g.Queue, From: uint32(g.From), To: uint32(g.To), Phase: g.Phase, ForMs: uint64(g.For.Milliseconds()), Waits: g.Waits,
		Shard: g.Shard, Partition: g.Partition, Host: g.Host,
	}
	if !g.Begun.IsZero() {
		one.BeganUnixMs = uint64(g.Begun.UnixMilli())
	}
	return one
}
