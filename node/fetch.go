package node

import (
	"context"

	"connectrpc.com/connect"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/host/peer/peerv1"
	"github.com/tierq/tierq/host/peer/peerv1/peerv1connect"
	"github.com/tierq/tierq/swarm"
)

// exchange is a full host's part in fetches, as a member and as a source. It implements swarm.SourceHost and the peer
// API's FetchService.
type exchange struct {
	n      *Node
	source *swarm.Source
	bulk   *peer.Bulk

	sent, reused     prometheus.Counter
	received, faults *prometheus.CounterVec
}

func newExchange(n *Node) *exchange {
	x := &exchange{n: n}
	x.source = swarm.NewSource(swarm.SourceOptions{Host: x, Schema: fetchSchema, BytesPerSecond: n.cfg.CatchUp.rate()})
	x.sent = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "tierq_catchup_sent_bytes_total",
		Help: "Bytes that this host has transferred to help other replicas catch up, including protocol overhead.",
	})
	x.received = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "tierq_catchup_received_bytes_total",
		Help: "Bytes that this host's replicas have transferred to catch up, including protocol overhead, by source.",
	}, []string{"peer"})
	x.reused = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "tierq_catchup_reused_bytes_total",
		Help: "Bytes that catch-ups did not need to fetch, because this host's disk had them.",
	})
	x.faults = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "tierq_catchup_source_faults_total",
		Help: "Sources that this host has left out of a catch-up, by reason: corrupt, wrong, missing, damaged, " +
			"stalled or failed.",
	}, []string{"peer", "reason"})
	return x
}

func (x *exchange) fetcher() host.Fetcher {
	return storeFetcher{swarm.NewFetcher(swarm.FetchOptions{
		Self: x.n.id, Schema: fetchSchema, NewCensus: newCensus, BytesPerSecond: x.n.cfg.CatchUp.rate(),
		MergeBytes: uint64(x.n.plan.Merge),
		Call:       x.call, OnFault: x.leftOut, OnReuse: func(bytes uint64) { x.reused.Add(float64(bytes)) },
	})}
}

// serve runs before the Raft host starts.
func (x *exchange) serve() {
	n := x.n
	if n.cfg.Self().Role != RoleFull {
		return
	}
	for _, h := range n.cfg.Hosts {
		if h.ID == n.id || h.Role != RoleFull {
			continue
		}
		x.received.WithLabelValues(itoa(h.ID))
		for _, fault := range []swarm.Fault{swarm.FaultCorrupt, swarm.FaultWrong, swarm.FaultMissing,
			swarm.FaultDamaged, swarm.FaultStalled, swarm.FaultFailed} {
			x.faults.WithLabelValues(itoa(h.ID), string(fault))
		}
	}
	n.registry.MustRegister(x.sent, x.received, x.reused, x.faults)
	x.bulk = n.raft.Peers().NewBulk()
	n.raft.Peers().Handle(peerv1connect.NewFetchServiceHandler(x, connect.WithReadMaxBytes(swarm.MaxFetchMessageBytes)))
}

func (x *exchange) leftOut(shard, source uint64, fault swarm.Fault, err error) {
	x.faults.WithLabelValues(itoa(source), string(fault)).Inc()
	x.n.log.Warn("a source is left out of a catch-up", event.Is("source-left-out"), zap.Uint64("shard", shard),
		zap.Uint64("peer", source), zap.String("reason", string(fault)), zap.Error(err))
}

// call accepts no gzip, which would take more time than all other work of a source.
func (x *exchange) call(ctx context.Context, source uint64, request []byte, receive func([]byte) error) error {
	httpClient, base := x.bulk.Client(source)
	client := peerv1connect.NewFetchServiceClient(httpClient, base,
		connect.WithReadMaxBytes(swarm.MaxFetchMessageBytes), connect.WithAcceptCompression("gzip", nil, nil))
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := client.Fetch(ctx, connect.NewRequest(&peerv1.FetchRequest{Request: request}))
	if err != nil {
		return fetchCallError(err)
	}
	defer func() { cancel(); _ = stream.Close() }()
	received := x.received.WithLabelValues(itoa(source))
	for asked := len(request); stream.Receive(); asked = 0 {
		received.Add(float64(asked + len(stream.Msg().Part)))
		if err := receive(stream.Msg().Part); err != nil {
			return err
		}
	}
	return fetchCallError(stream.Err())
}

func fetchCallError(err error) error {
	if connect.CodeOf(err) == connect.CodeUnimplemented {
		return swarm.ErrOlderVersion
	}
	return err
}

func (x *exchange) Fetch(
	ctx context.Context, req *connect.Request[peerv1.FetchRequest], out *connect.ServerStream[peerv1.FetchResponse],
) error {
	x.sent.Add(float64(len(req.Msg.Request)))
	return x.source.Serve(ctx, req.Msg.Request, func(part []byte) error {
		x.sent.Add(float64(len(part)))
		return out.Send(&peerv1.FetchResponse{Part: part})
	})
}

func (x *exchange) IsSource(shard uint64) bool { return x.n.raft.IsSource(shard) }

func (x *exchange) Listing(ctx context.Context, shard, minIndex uint64) (swarm.State, uint64, []byte, error) {
	s, index, anchor, err := x.n.raft.Listing(ctx, shard, minIndex)
	return newFetchState(s), index, anchor, err
}

func (x *exchange) Live(shard uint64) (swarm.State, error) {
	m, ok := auditHost{x.n}.machine(shard)
	if !ok {
		return nil, errStopped
	}
	return newFetchState(m.Shard().ReadSnapshot()), nil
}

func (x *exchange) Scrub(ctx context.Context, shard uint64) { x.n.audit.Scrub(ctx, shard) }
