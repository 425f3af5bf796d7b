package api

import (
	"context"
	"math"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/node/internal/admission"
	"github.com/tierq/tierq/node/internal/route"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// HomesFunc admits a forwarded receive as Backend.Receive would, and returns the host of each partition's home. For a
// home that this host does not know, it returns the hosts that may be the home.
type HomesFunc func(ctx context.Context, r Receive) ([]uint64, error)

// forwards reports whether this host serves a consumer from other hosts' homes.
func (s *Server) forwards(asked bool) bool {
	return s.router.Peer != nil && (asked || s.forwardConsumers || s.router.Unnamed != nil && s.router.Unnamed())
}

// StopForwardedReceives sends the consumers that this host forwards to other hosts. Call it while the Backend still
// serves: a message that is fetched later could be neither delivered nor given back, and would lose an attempt.
func (s *Server) StopForwardedReceives(ctx context.Context) { s.router.StopReceives(ctx) }

// receiveForwarded receives from the homes of all partitions that r names.
func (s groupService) receiveForwarded(ctx context.Context, r Receive) (*tierqv1.ReceiveResponse, error) {
	if r.QueueID == nil {
		r.QueueID = new(atomic.Uint64)
	}
	m := &tierqv1.ReceiveRequest{
		Queue: r.Queue, Partition: r.Partition, Group: r.Group, Consumer: r.Consumer, MinIndex: uint64(r.MinIndex),
		MaxMessages: uint32(r.Max), MaxBytes: uint32(r.MaxBytes), WaitMs: new(uint32(r.Wait.Milliseconds())),
		KeepTurn: r.KeepTurn, OnePerKey: r.OnePerKey, MaxPerKey: r.MaxPerKey, CountExpiry: r.CountExpiry,
	}
	if r.Lease != nil {
		m.LeaseMs = new(uint64(r.Lease.Milliseconds()))
	}
	return route.Gather(ctx, s.router, m, route.Homes{
		LookUp: func() ([]uint64, error) { return s.lookUpHomes(ctx, r) },
		Local: func(ctx context.Context, m *tierqv1.ReceiveRequest) (*tierqv1.ReceiveResponse, error) {
			one := r
			one.Max, one.MaxBytes = int(m.MaxMessages), int(m.MaxBytes)
			one.Wait = time.Duration(m.GetWaitMs()) * time.Millisecond
			return s.receiveHere(ctx, one, answerSize{})
		},
		GiveBack: func(unsent []*tierqv1.Message) { s.giveBack(ctx, r.Queue, r.Group, unsent) },
	})
}

// lookUpHomes lets the homes take turns at being asked first, so that a busy partition starves no other. The turn is
// random: a counter could go in step with the turns among one host's partitions.
func (s groupService) lookUpHomes(ctx context.Context, r Receive) ([]uint64, error) {
	if s.homes == nil {
		return []uint64{s.router.Self()}, nil
	}
	hosts, err := s.homes(ctx, r)
	rand.Shuffle(len(hosts), func(i, j int) { hosts[i], hosts[j] = hosts[j], hosts[i] })
	return hosts, err
}

// MountPolls registers the handler for the long polls that other hosts forward. It belongs on the peer API.
func (s *Server) MountPolls(mux Mux) {
	homes := func(ctx context.Context, m *tierqv1.ReceiveRequest) route.Homes {
		return route.Homes{Local: groupService{s}.servePoll, GiveBack: func(unsent []*tierqv1.Message) {
			groupService{s}.giveBack(ctx, m.GetQueue(), groupName(m.GetGroup()), unsent)
		}}
	}
	mux.Handle(route.PollHandler(homes, connect.WithCompressMinBytes(math.MaxInt)))
}

func (s groupService) servePoll(ctx context.Context, m *tierqv1.ReceiveRequest) (*tierqv1.ReceiveResponse, error) {
	ctx = s.gate.WithAnswer(ctx, admission.Caller{Tenant: chargedTenant(ctx), Queue: m.GetQueue()})
	out, err := route.Call(ctx, s.Receive, m)
	return out, toConnect(err)
}
