package api

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/node/internal/route"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// Checks is one host's part of tierq.v1.CheckService. A method returns *ElsewhereError if another host must answer.
type Checks interface {
	// Shard finds a partition of the calling tenant. The other methods trust the shard that they are given.
	Shard(ctx context.Context, queue string, partition uint32) (uint64, error)
	// Begin starts a round at this host, or joins the running round.
	Begin(shard uint64) (*tierqv1.BeginCheckResponse, error)
	// Await returns a host's round when the round is done or ctx ends, and nil if the round is lost.
	Await(ctx context.Context, shard, host, round uint64) (*tierqv1.CheckRound, error)
	// Status returns the reported standing of all full replicas, and the history of this host's replica.
	Status(shard uint64) *tierqv1.CheckStatusResponse
	// Diff returns the newest evidence of the shard's hosts.
	Diff(ctx context.Context, shard uint64) (*tierqv1.ShardDiffResponse, error)
	// Release ends the quarantine of a host's replica.
	Release(shard, host uint64) error
	// CatchUps returns the replicas that catch up: all, the calling tenant's, or those of one of its queues.
	CatchUps(ctx context.Context, queue string, ownTenant bool) ([]*tierqv1.CatchUp, error)
}

const (
	defaultDiffKeys = 100
	maxDiffKeys     = 1000
	maxCatchUps     = 1000
	// peerPatience bounds the wait for a host that answers from memory, so that a frozen host does not hold the call.
	peerPatience = 3 * time.Second
)

// checkService implements tierq.v1.CheckService.
type checkService struct{ *Server }

func (s checkService) BeginCheck(ctx context.Context,
	req *connect.Request[tierqv1.BeginCheckRequest]) (*connect.Response[tierqv1.BeginCheckResponse], error) {
	m := req.Msg
	shard, err := s.shardOf(ctx, m)
	if err != nil {
		return nil, err
	}
	return route.One(ctx, s.router, m, func() (*tierqv1.BeginCheckResponse, error) {
		return s.checks.Begin(shard)
	})
}

func (s checkService) AwaitCheck(ctx context.Context,
	req *connect.Request[tierqv1.AwaitCheckRequest]) (*connect.Response[tierqv1.AwaitCheckResponse], error) {
	m := req.Msg
	wait := time.Duration(m.GetWaitMs()) * time.Millisecond
	switch {
	case m.GetHost() == 0:
		return nil, code.New(code.InvalidArgument, "host: missing, use the host that BeginCheck returned")
	case m.GetRoundId() == 0:
		return nil, code.New(code.InvalidArgument, "round_id: missing, use the id that BeginCheck returned")
	case wait > maxWait:
		return nil, code.New(code.InvalidArgument, "wait_ms: %d, use 0 to %d", m.GetWaitMs(), maxWait.Milliseconds())
	}
	shard, err := s.shardOf(ctx, m)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, wait+peerPatience)
	defer cancel()
	waiting, stop := context.WithTimeout(ctx, wait)
	defer stop()
	return route.One(ctx, s.router, m, func() (*tierqv1.AwaitCheckResponse, error) {
		round, err := s.checks.Await(waiting, shard, m.GetHost(), m.GetRoundId())
		return &tierqv1.AwaitCheckResponse{Round: round}, orDismissal(ctx, err)
	})
}

// CheckStatus asks the host of each replica, because only that host knows the replica's history.
func (s checkService) CheckStatus(ctx context.Context,
	req *connect.Request[tierqv1.CheckStatusRequest]) (*connect.Response[tierqv1.CheckStatusResponse], error) {
	m := req.Msg
	shard, err := s.shardOf(ctx, m)
	if err != nil {
		return nil, err
	}
	out := s.checks.Status(shard)
	if s.router.Peer == nil { // Another host asks.
		return connect.NewResponse(out), nil
	}
	ctx, cancel := context.WithTimeout(ctx, peerPatience)
	defer cancel()
	self := s.router.Self()
	rounds := make([]*tierqv1.CheckRound, len(out.Replicas))
	var asking sync.WaitGroup
	for i, r := range out.Replicas {
		if r.Host != self && r.Error == "" {
			asking.Go(func() { out.Replicas[i], rounds[i] = s.statusAt(ctx, m, r) })
		}
	}
	asking.Wait()
	for _, r := range rounds {
		if route.IsLaterRound(r, out.Last) {
			out.Last = r
		}
	}
	return connect.NewResponse(out), nil
}

// statusAt returns what a replica's own host says, or the reported standing with an error.
func (s checkService) statusAt(ctx context.Context, m *tierqv1.CheckStatusRequest,
	reported *tierqv1.ReplicaStanding) (*tierqv1.ReplicaStanding, *tierqv1.CheckRound) {
	res, err := route.Ask[tierqv1.CheckStatusResponse](ctx, s.router, reported.Host, m)
	switch {
	case code.Is(err, code.Malformed):
		reported.Error = fmt.Sprintf("host %d runs an older version, which does not compare replicas", reported.Host)
	case err != nil:
		reported.Error = fmt.Sprintf("host %d did not answer", reported.Host)
	default:
		for _, own := range res.GetReplicas() {
			if own.ReplicaId == reported.ReplicaId {
				return own, res.GetLast()
			}
		}
		reported.Error = fmt.Sprintf("host %d does not hold the replica now", reported.Host)
	}
	return reported, nil
}

func (s checkService) ShardDiff(ctx context.Context,
	req *connect.Request[tierqv1.ShardDiffRequest]) (*connect.Response[tierqv1.ShardDiffResponse], error) {
	m := req.Msg
	limit := cmp.Or(m.GetLimit(), defaultDiffKeys)
	if limit > maxDiffKeys {
		return nil, code.New(code.InvalidArgument, "limit: %d, use 1 to %d", limit, maxDiffKeys)
	}
	shard, err := s.shardOf(ctx, m)
	if err != nil {
		return nil, err
	}
	out, err := s.checks.Diff(ctx, shard)
	if err != nil {
		return nil, err
	}
	size, found := emptyAnswer(req.Header()), len(out.Differences)
	out.Differences, _ = fit(&size, out.Differences[:min(found, int(limit))])
	out.Omitted = uint32(found - len(out.Differences))
	return connect.NewResponse(out), nil
}

func (s checkService) ReleaseReplica(ctx context.Context,
	req *connect.Request[tierqv1.ReleaseReplicaRequest]) (*connect.Response[tierqv1.ReleaseReplicaResponse], error) {
	m := req.Msg
	if m.GetHost() == 0 {
		return nil, code.New(code.InvalidArgument, "host: missing, name the host of the quarantined replica")
	}
	shard, err := s.shardOf(ctx, m)
	if err != nil {
		return nil, err
	}
	return route.One(ctx, s.router, m, func() (*tierqv1.ReleaseReplicaResponse, error) {
		return &tierqv1.ReleaseReplicaResponse{}, s.checks.Release(shard, m.GetHost())
	})
}

func (s checkService) ListCatchUps(ctx context.Context,
	req *connect.Request[tierqv1.ListCatchUpsRequest]) (*connect.Response[tierqv1.ListCatchUpsResponse], error) {
	all, err := s.checks.CatchUps(ctx, req.Msg.GetQueue(), req.Msg.GetOwnTenant())
	if err != nil {
		return nil, err
	}
	rank := map[string]int{"waiting": 1}
	slices.SortStableFunc(all, func(a, b *tierqv1.CatchUp) int { return rank[a.Phase] - rank[b.Phase] })
	shown := all[:min(len(all), maxCatchUps)]
	return connect.NewResponse(&tierqv1.ListCatchUpsResponse{CatchUps: shown, Omitted: uint32(len(all) - len(shown))}), nil
}
