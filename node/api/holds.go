package api

import (
	"context"
	"slices"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/node/internal/route"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// GroupHolds is what tierq.v1.HoldService needs of a host. Both calls work in one partition, at the group's home, and
// their rules are the Backend's.
type GroupHolds interface {
	// List returns a page of holds without their partitions. The group's hold is first, and next is 0 at the end.
	List(ctx context.Context, r ListHolds) (holds []*tierqv1.Hold, next uint64, err error)
	// Lift returns once the change is durable.
	Lift(ctx context.Context, r LiftHolds) (*tierqv1.LiftHoldsResponse, error)
}

// ListHolds asks for a page of holds. From is 0, or the next of the page before.
type ListHolds struct {
	Queue     string
	Partition Partition
	Group     string
	From      uint64
	Limit     int
}

// LiftHolds has exactly one of Key, WholeGroup and All.
type LiftHolds struct {
	Queue           string
	Partition       Partition
	Group           string
	Key             []byte
	WholeGroup, All bool
	// Refill also fills the token bucket of Key.
	Refill bool
}

// firstPosition is where route.Walk begins a partition. A position is ListHolds.From plus firstPosition.
const firstPosition = 1

// holdService implements tierq.v1.HoldService.
type holdService struct{ *Server }

func (s holdService) ListHolds(ctx context.Context,
	req *connect.Request[tierqv1.ListHoldsRequest]) (*connect.Response[tierqv1.ListHoldsResponse], error) {
	m := req.Msg
	limit, err := pageOf(m.GetLimit())
	if err != nil {
		return nil, err
	}
	return route.All(ctx, s.router, m, s.listInAll, func() (*tierqv1.ListHoldsResponse, error) {
		holds, next, err := s.groupHolds.List(ctx, ListHolds{
			Queue: m.GetQueue(), Partition: m.Partition, Group: groupName(m.GetGroup()),
			From: max(m.GetFromPosition(), firstPosition) - firstPosition, Limit: limit,
		})
		for _, h := range holds {
			h.Partition = m.GetPartition()
		}
		if next != 0 {
			next += firstPosition
		}
		return &tierqv1.ListHoldsResponse{Holds: holds, NextPartition: m.GetPartition(), NextPosition: next}, err
	})
}

// listInAll asks every partition for the group's hold, because a lift that was cut short leaves it in only some.
func (s holdService) listInAll(ctx context.Context, m *tierqv1.ListHoldsRequest,
	n int) (out *tierqv1.ListHoldsResponse, err error) {
	out = &tierqv1.ListHoldsResponse{}
	if m.GetFromPartition() == 0 && m.GetFromPosition() == 0 {
		first := &tierqv1.ListHoldsRequest{Queue: m.GetQueue(), Group: m.GetGroup(), Limit: 1}
		if out, err = route.Each(s.ListHolds, longestGroupHold)(ctx, first, n); err != nil {
			return nil, err
		}
	}
	limit, _ := pageOf(m.GetLimit()) // ListHolds has checked it.
	if limit -= len(out.Holds); limit == 0 {
		out.NextPosition = firstPosition
		return out, nil
	}
	out.NextPartition, out.NextPosition, err = route.Walk(ctx, n, m.GetFromPartition(), m.GetFromPosition(),
		uint64(limit), func(p uint32, from, left uint64) (uint64, uint64, error) {
			one := route.InPartition(m, p)
			one.FromPosition, one.Limit = from, uint32(left)
			resp, err := route.Call(ctx, s.ListHolds, one)
			keys := slices.DeleteFunc(resp.GetHolds(), isOnGroup)
			out.Holds = append(out.Holds, keys...)
			return uint64(len(keys)), resp.GetNextPosition(), err
		})
	return out, err
}

func isOnGroup(h *tierqv1.Hold) bool { return len(h.GetKey()) == 0 }

// longestGroupHold merges the partitions' copies of the group's hold. Only some copies know the released message.
func longestGroupHold(parts []*tierqv1.ListHoldsResponse) *tierqv1.ListHoldsResponse {
	out, merged := &tierqv1.ListHoldsResponse{}, &tierqv1.Hold{}
	var knownUntil uint64
	for _, part := range parts {
		if len(part.Holds) == 0 || !isOnGroup(part.Holds[0]) {
			continue
		}
		h := part.Holds[0]
		if h.Address != 0 && h.UntilUnixMs > knownUntil {
			merged.Partition, merged.Address, knownUntil = h.Partition, h.Address, h.UntilUnixMs
		}
		merged.UntilUnixMs, out.Holds = max(merged.UntilUnixMs, h.UntilUnixMs), []*tierqv1.Hold{merged}
	}
	return out
}

func (s holdService) LiftHolds(ctx context.Context,
	req *connect.Request[tierqv1.LiftHoldsRequest]) (*connect.Response[tierqv1.LiftHoldsResponse], error) {
	m := req.Msg
	r := LiftHolds{Queue: m.GetQueue(), Partition: m.Partition, Group: groupName(m.GetGroup()),
		Key: m.GetKey(), WholeGroup: m.GetWholeGroup(), All: m.GetAll(), Refill: m.GetRefill()}
	switch {
	case r.WholeGroup && r.All, (len(r.Key) > 0) == (r.WholeGroup || r.All):
		return nil, code.New(code.InvalidArgument, "key, whole_group, all: give exactly one of them")
	case r.Refill && len(r.Key) == 0:
		return nil, code.New(code.InvalidArgument, "refill: it fills the token bucket of one key: give the key")
	case len(r.Key) > queue.MaxKeyBytes:
		return nil, code.New(code.InvalidArgument, "key: %d bytes, at most %d are allowed",
			len(r.Key), queue.MaxKeyBytes)
	}
	return route.All(ctx, s.router, m, s.liftInAll, func() (*tierqv1.LiftHoldsResponse, error) {
		return s.groupHolds.Lift(ctx, r)
	})
}

// liftInAll lifts the group's hold in partition 0 first, because the other partitions would get it back from there. A
// key may be on hold in any partition, since producers can choose partitions.
func (s holdService) liftInAll(ctx context.Context, m *tierqv1.LiftHoldsRequest,
	n int) (sum *tierqv1.LiftHoldsResponse, err error) {
	sum = &tierqv1.LiftHoldsResponse{}
	if len(m.GetKey()) == 0 {
		if sum, err = route.Call(ctx, s.LiftHolds, route.InPartition(m, 0)); err != nil {
			return nil, route.OfPartition(0, err)
		}
	}
	return route.ChangeEach(s.LiftHolds, func(parts []*tierqv1.LiftHoldsResponse) *tierqv1.LiftHoldsResponse {
		for _, part := range parts {
			sum.Keys, sum.WholeGroup = sum.Keys+part.Keys, sum.WholeGroup || part.WholeGroup
			sum.Refilled = sum.Refilled || part.Refilled
		}
		return sum
	})(ctx, m, n)
}
