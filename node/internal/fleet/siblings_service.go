package fleet

import (
	"context"
	"time"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/host/peer/peerv1"
	"github.com/tierq/tierq/host/peer/peerv1/peerv1connect"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/home"
)

// limitService implements the peer API's LimitService.
type limitService struct{ m *Member }

// LimitService returns what the homes on other hosts call on the peer API.
func (m *Member) LimitService() peerv1connect.LimitServiceHandler { return limitService{m} }

func (s limitService) TakeTokens(
	ctx context.Context, req *connect.Request[peerv1.TakeTokensRequest],
) (*connect.Response[peerv1.TakeTokensResponse], error) {
	r := req.Msg
	part, err := s.m.Wake(ctx, r.Shard)
	if err != nil {
		return nil, peer.ToConnect(err)
	}
	g, err := part.GrantTokens(ctx, r.Group, home.TokenRequest{
		Partition: r.Partition, Want: r.Want, Wait: r.Wait,
		Unused: r.Unused, Source: home.TokenSource{Bucket: r.Bucket, ReturnBy: time.Duration(r.ReturnBy)},
	})
	return connect.NewResponse(&peerv1.TakeTokensResponse{
		Tokens: g.Tokens, NoRate: g.NoRate, Took: int64(g.Took), FullIn: int64(g.FullIn),
		Bucket: g.Source.Bucket, ReturnBy: int64(g.Source.ReturnBy),
	}), peer.ToConnect(err)
}

func (s limitService) ReadLimit(
	ctx context.Context, req *connect.Request[peerv1.ReadLimitRequest],
) (_ *connect.Response[peerv1.ReadLimitResponse], err error) {
	r := req.Msg
	var l home.GroupLimit
	read := func(p *partition.Partition) (err error) {
		if r.Confirmed {
			err = p.Barrier(ctx)
		}
		if err == nil {
			l, err = p.GroupLimit(ctx, r.Group)
		}
		return err
	}
	if r.Confirmed || !s.m.Peek(r.Shard, func(p *partition.Partition) { err = read(p) }) {
		err = s.m.Read(ctx, r.Shard, read)
	}
	return connect.NewResponse(&peerv1.ReadLimitResponse{
		Paced: l.Paced, Tokens: l.Tokens, NextIn: int64(l.NextIn), HeldFor: int64(l.HeldFor),
	}), peer.ToConnect(err)
}

func (s limitService) CopyHold(
	ctx context.Context, req *connect.Request[peerv1.CopyHoldRequest],
) (*connect.Response[peerv1.CopyHoldResponse], error) {
	r := req.Msg
	part, err := s.m.Wake(ctx, r.Shard)
	if err != nil {
		return nil, peer.ToConnect(err)
	}
	err = part.CopyHold(ctx, r.Group, func() (time.Duration, error) {
		out, err := atHome(ctx, s.m, limitClient.ReadLimit,
			&peerv1.ReadLimitRequest{Shard: r.FromShard, Group: r.Group, Confirmed: true})
		if err != nil { // The caller must not follow a refusal that is about the other partition.
			return 0, code.New(code.Unavailable, "the hold cannot be read (%v): repeat after a pause", err)
		}
		return time.Duration(out.HeldFor), nil
	})
	return connect.NewResponse(&peerv1.CopyHoldResponse{}), peer.ToConnect(err)
}

func (s limitService) AskPermit(
	ctx context.Context, req *connect.Request[peerv1.AskPermitRequest],
) (*connect.Response[peerv1.AskPermitResponse], error) {
	r := req.Msg
	part, err := s.m.Wake(ctx, r.Shard)
	if err != nil {
		return nil, peer.ToConnect(err)
	}
	granted, err := part.GrantPermit(ctx, r.Group, home.PermitRequest{
		Partition: r.Partition, Want: r.Want, InUse: r.InUse, Impatient: r.Impatient, QuietIn: time.Duration(r.QuietIn),
	})
	return connect.NewResponse(&peerv1.AskPermitResponse{Granted: granted}), peer.ToConnect(err)
}
