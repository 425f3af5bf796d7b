package fleet

import (
	"context"
	"sync"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/host/peer/peerv1"
	"github.com/tierq/tierq/host/peer/peerv1/peerv1connect"
	"github.com/tierq/tierq/internal/ctxtime"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/home"
)

// homeLeaseWait is the time after which a home without a quorum read has stopped delivering.
const homeLeaseWait = home.DefaultHomeLease + home.DefaultHomeLease/10

// replicas implements partition.Replicas for one shard.
type replicas struct {
	m     *Member
	shard uint64
}

// Replicas returns the way from a shard's replica to its other replicas.
func (m *Member) Replicas(shard uint64) partition.Replicas { return replicas{m, shard} }

func (r replicas) AwaitApplied(ctx context.Context, replica queue.ReplicaID, index queue.Index) error {
	h, ok := r.m.View().HostOf(r.shard, replica)
	if !ok || h.ID == r.m.id {
		return code.New(code.NotReplica, "")
	}
	_, err := r.m.appliedAt(h.ID).AwaitEntry(ctx,
		connect.NewRequest(&peerv1.AwaitEntryRequest{Shard: r.shard, Index: uint64(index)}))
	return err
}

func (m *Member) appliedAt(host uint64) peerv1connect.AppliedServiceClient {
	return peerv1connect.NewAppliedServiceClient(m.raft.Peers().Client(host))
}

// AwaitOptionsEverywhere is AwaitOptions on all hosts with a full replica of the queue. If the queue is paused, a host
// that does not answer is waited out, so that no home delivers after the call.
func (m *Member) AwaitOptionsEverywhere(ctx context.Context, q catalog.Queue) error {
	others := map[uint64]bool{}
	for _, shard := range m.View().AllShards(q) {
		for _, r := range m.FullReplicas(shard) {
			others[r.Host] = true
		}
	}
	delete(others, m.id)
	asking, cancel := context.WithTimeout(ctx, homeLeaseWait)
	defer cancel()
	var all sync.WaitGroup
	silent := make(chan uint64, len(others))
	for host := range others {
		all.Go(func() {
			if m.Alive(host) {
				req := connect.NewRequest(&peerv1.AwaitOptionsRequest{QueueId: q.ID})
				if _, err := m.appliedAt(host).AwaitOptions(asking, req); err == nil {
					return
				}
			}
			silent <- host
		})
	}
	m.AwaitOptions(ctx, q)
	if all.Wait(); len(silent) == 0 || !q.Options.Paused {
		return nil
	}
	if ctxtime.Sleep(ctx, homeLeaseWait); ctx.Err() != nil {
		return code.Maybe(code.DeadlineExceeded, ctx.Err(),
			"the queue is paused, but host %d has not confirmed that, and may deliver for another second", <-silent)
	}
	return nil
}

// appliedService implements the peer API's AppliedService.
type appliedService struct{ m *Member }

// AppliedService returns what other hosts call before they confirm an operator's command.
func (m *Member) AppliedService() peerv1connect.AppliedServiceHandler { return appliedService{m} }

func (s appliedService) AwaitEntry(
	ctx context.Context, req *connect.Request[peerv1.AwaitEntryRequest],
) (_ *connect.Response[peerv1.AwaitEntryResponse], err error) {
	// A replica that is not in service delivers nothing before its next quorum read.
	if part := s.m.Local(req.Msg.Shard); part != nil {
		err = part.AwaitApplied(ctx, queue.Index(req.Msg.Index))
	}
	return connect.NewResponse(&peerv1.AwaitEntryResponse{}), peer.ToConnect(err)
}

func (s appliedService) AwaitOptions(
	ctx context.Context, req *connect.Request[peerv1.AwaitOptionsRequest],
) (*connect.Response[peerv1.AwaitOptionsResponse], error) {
	v, err := s.m.raft.ReadCatalog(ctx)
	if err != nil {
		return nil, peer.ToConnect(err)
	}
	if q, ok := v.QueueByID(req.Msg.QueueId); ok {
		s.m.AwaitOptions(ctx, q)
	}
	return connect.NewResponse(&peerv1.AwaitOptionsResponse{}), nil
}
