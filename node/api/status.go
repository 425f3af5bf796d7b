package api

import (
	"cmp"
	"context"
	"encoding/hex"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/node/internal/route"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// statusService implements tierq.v1.StatusService.
type statusService struct{ *Server }

func (s statusService) FleetStatus(ctx context.Context, _ *connect.Request[tierqv1.FleetStatusRequest]) (*connect.Response[tierqv1.FleetStatusResponse], error) {
	out := s.backend.Fleet().Proto()
	out.Tenant = cmp.Or(TenantOf(ctx), "default")
	return connect.NewResponse(out), nil
}

// Proto returns the answer of FleetStatus, without a tenant.
func (f Fleet) Proto() *tierqv1.FleetStatusResponse {
	out := &tierqv1.FleetStatusResponse{
		FleetId: f.ID, Host: f.Self, Version: f.Version, UptimeMs: uint64(f.Uptime.Milliseconds()), CatalogVersion: f.CatalogVersion,
		CatalogLeaderHost: f.CatalogLeader, CatalogLeaderEpoch: f.CatalogTerm, UnjoinedHosts: f.Unjoined,
		OpenFiles: &tierqv1.OpenFiles{
			Limit: uint64(f.OpenFiles.Limit), Advised: uint64(f.OpenFiles.Advised),
			Connections: uint64(f.OpenFiles.Connections), MaxConnections: uint64(f.OpenFiles.MaxConnections),
		},
	}
	for _, h := range f.Hosts {
		out.Hosts = append(out.Hosts, &tierqv1.Host{
			Id: h.ID, Role: h.Role, Api: h.API, Domain: h.Domain, Alive: h.Alive, Self: h.ID == f.Self,
			ApiUnspecified: h.APIUnspecified, RaftCutFrom: f.cutFrom(h.ID, true), PeerCutFrom: f.cutFrom(h.ID, false),
			Refused: h.Refused, Standby: h.Standby,
			// A host that was never heard has been silent for as long as this host has listened.
			SilentMs:   uint64(min(h.Silent, f.Uptime).Milliseconds()),
			ColdBehind: uint32(h.ColdBehind), ColdComparing: h.ColdComparing,
		})
		f.addHealth(out.Hosts[len(out.Hosts)-1], h.Health)
		h.Catalog.addTo(out.Hosts[len(out.Hosts)-1])
	}
	return out
}

func (f Fleet) cutFrom(host uint64, raft bool) (from []uint64) {
	for _, l := range f.CutLinks {
		if l.To == host && l.Raft == raft {
			from = append(from, l.From)
		}
	}
	return from
}

// ShardDigest asks every full replica side by side; one that does not answer gets an error in its row.
func (s statusService) ShardDigest(ctx context.Context, req *connect.Request[tierqv1.ShardDigestRequest]) (*connect.Response[tierqv1.ShardDigestResponse], error) {
	m := req.Msg
	if s.router.Peer == nil { // asked by another host: only our own replica
		d, err := s.backend.Digest(ctx, m.GetQueue(), m.GetPartition())
		if err != nil {
			return nil, err
		}
		return connect.NewResponse(&tierqv1.ShardDigestResponse{Shard: d.Shard, Replicas: []*tierqv1.ReplicaDigest{protoDigest(d)}}), nil
	}
	info, err := s.backend.LocateQueue(ctx, m.GetQueue())
	if err != nil {
		return nil, err
	}
	if int(m.GetPartition()) >= len(info.Partitions) {
		return nil, code.New(code.UnknownPartition, "partition: %d, queue %q has %d", m.GetPartition(), m.GetQueue(), len(info.Partitions))
	}
	part := info.Partitions[m.GetPartition()]
	out := &tierqv1.ShardDigestResponse{Shard: part.Shard}
	full := slices.DeleteFunc(slices.Clone(part.Replicas), func(r ReplicaInfo) bool { return r.Role == "witness" })
	out.Replicas = make([]*tierqv1.ReplicaDigest, len(full))
	var asking sync.WaitGroup
	for i, r := range full {
		asking.Go(func() { out.Replicas[i] = s.digestOf(ctx, m, r) })
	}
	asking.Wait()
	return connect.NewResponse(out), nil
}

func (s statusService) digestOf(ctx context.Context, m *tierqv1.ShardDigestRequest, r ReplicaInfo) *tierqv1.ReplicaDigest {
	fail := func(err error) *tierqv1.ReplicaDigest {
		return &tierqv1.ReplicaDigest{ReplicaId: uint64(r.Replica), Host: r.Host, Error: err.Error()}
	}
	if r.Host == s.router.Self() {
		d, err := s.backend.Digest(ctx, m.GetQueue(), m.GetPartition())
		if err != nil {
			return fail(err)
		}
		return protoDigest(d)
	}
	resp, err := route.Ask[tierqv1.ShardDigestResponse](ctx, s.router, r.Host, m)
	if err != nil {
		return fail(err)
	}
	if len(resp.GetReplicas()) == 1 {
		return resp.GetReplicas()[0]
	}
	return fail(code.New(code.Unavailable, "host %d did not answer", r.Host))
}

func protoDigest(d ReplicaDigest) *tierqv1.ReplicaDigest {
	return &tierqv1.ReplicaDigest{ReplicaId: uint64(d.Replica), Host: d.Host, AppliedIndex: uint64(d.Applied), Digest: hex.EncodeToString(d.Digest[:])}
}

// Bounds of a bench run at the server.
const (
	maxBenchDuration = 30 * time.Second
	maxBenchInFlight = 100
)

func (s statusService) BenchPropose(ctx context.Context, req *connect.Request[tierqv1.BenchProposeRequest]) (*connect.Response[tierqv1.BenchProposeResponse], error) {
	m := req.Msg
	r := BenchPropose{Queue: m.GetQueue(), MessageBytes: int(m.GetMessageBytes()), Batch: int(m.GetBatch()), InFlight: int(m.GetInFlight()), Duration: time.Duration(m.GetDurationMs()) * time.Millisecond}
	switch {
	case r.Batch < 1 || r.Batch > 4096:
		return nil, code.New(code.InvalidArgument, "batch: %d, use 1 to 4096", r.Batch)
	case r.InFlight < 1 || r.InFlight > maxBenchInFlight:
		return nil, code.New(code.InvalidArgument, "in_flight: %d, use 1 to %d", r.InFlight, maxBenchInFlight)
	case r.Duration <= 0 || r.Duration > maxBenchDuration:
		return nil, code.New(code.InvalidArgument, "duration_ms: %d, use 1 to %d", m.GetDurationMs(), maxBenchDuration.Milliseconds())
	case r.MessageBytes > 1<<20:
		return nil, code.New(code.InvalidArgument, "message_bytes: %d, use 0 to 1048576", r.MessageBytes)
	}
	return route.One(ctx, s.router, m, func() (*tierqv1.BenchProposeResponse, error) {
		res, err := s.backend.BenchPropose(ctx, r)
		return &tierqv1.BenchProposeResponse{
			Commands: uint64(res.Commands), Messages: uint64(res.Messages), ElapsedUs: uint64(res.Elapsed.Microseconds()),
			P50Us: uint64(res.P50.Microseconds()), P99Us: uint64(res.P99.Microseconds()),
		}, err
	})
}
