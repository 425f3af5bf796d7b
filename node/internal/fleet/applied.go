package fleet

import (
	"context"
	"sync"
	"sync/atomic"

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
	if !q.Options.Paused { // Only the answer to a pause depends on the wait.
		var cancel context.CancelFunc
		ctx, cancel = afterCommit(ctx)
		defer cancel()
	}
	answers := m.tellHolders(ctx, q.ID, m.otherHolders(q))
	m.AwaitOptions(ctx, q)
	silent := answers()
	if silent == 0 || !q.Options.Paused {
		return nil
	}
	if ctxtime.Sleep(ctx, homeLeaseWait); ctx.Err() != nil {
		return code.Maybe(code.DeadlineExceeded, ctx.Err(),
			"the queue is paused, but host %d has not confirmed that, and may deliver for another second", silent)
	}
	return nil
}

// DeleteQueue deletes a queue, and waits until the reachable hosts of its full replicas know that. Such a host would
// otherwise confirm publishes to the deleted queue, which are meant for a new queue of that name.
func (m *Member) DeleteQueue(ctx context.Context, q catalog.Queue) error {
	holders := m.otherHolders(q)
	err := m.raft.DeleteQueue(ctx,
		catalog.DeleteQueue{OperationID: partition.Operation(0), Tenant: q.Tenant, Name: q.Name, ExpectedID: q.ID})
	if err == nil {
		m.tellHolders(ctx, q.ID, holders)()
	}
	return err
}

// otherHolders returns the other hosts that have a full replica of a queue.
func (m *Member) otherHolders(q catalog.Queue) map[uint64]bool {
	hosts := map[uint64]bool{}
	for _, shard := range m.View().AllShards(q) {
		for _, r := range m.FullReplicas(shard) {
			hosts[r.Host] = true
		}
	}
	delete(hosts, m.id)
	return hosts
}

// tellHolders asks hosts to follow the catalog's latest record of a queue. The function that it returns waits for their
// answers, and returns a host that has not answered in time, or 0.
func (m *Member) tellHolders(ctx context.Context, queueID uint64, hosts map[uint64]bool) (wait func() (silent uint64)) {
	ctx, cancel := context.WithTimeout(ctx, homeLeaseWait)
	var all sync.WaitGroup
	var silent atomic.Uint64
	for host := range hosts {
		all.Go(func() {
			if m.Alive(host) {
				req := connect.NewRequest(&peerv1.AwaitOptionsRequest{QueueId: queueID})
				if _, err := m.appliedAt(host).AwaitOptions(ctx, req); err == nil {
					return
				}
			}
			silent.Store(host)
		})
	}
	return func() uint64 {
		defer cancel()
		all.Wait()
		return silent.Load()
	}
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
