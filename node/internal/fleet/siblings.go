package fleet

import (
	"cmp"
	"context"
	"time"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/host/peer/peerv1"
	"github.com/tierq/tierq/host/peer/peerv1/peerv1connect"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/home"
)

const (
	// siblingTimeout bounds a call to another home. A frozen home is replaced in about that time.
	siblingTimeout = 2 * time.Second
	// siblingHops bounds the other hosts of one call: a replica, the home, and its successor.
	siblingHops = 3
)

type limitClient = peerv1connect.LimitServiceClient

// siblings implements partition.Siblings for one shard.
type siblings struct {
	m     *Member
	shard uint64
}

// Siblings returns the way from a shard to the other partitions of its queue.
func (m *Member) Siblings(shard uint64) partition.Siblings { return siblings{m, shard} }

func (s siblings) all() []uint64 {
	v := s.m.View()
	q, _ := v.QueueOfShard(s.shard)
	return v.AllShards(q)
}

// shardOf returns 0 if the partition is gone.
func (s siblings) shardOf(number int) uint64 {
	if all := s.all(); number < len(all) {
		return all[number]
	}
	return 0
}

func (s siblings) Count() int { return len(s.all()) }

func (s siblings) TakeTokens(ctx context.Context, group string, r home.TokenRequest) (home.TokenGrant, error) {
	out, err := atHome(ctx, s.m, limitClient.TakeTokens, &peerv1.TakeTokensRequest{
		Shard: s.shardOf(0), Group: group, Partition: r.Partition, Want: r.Want, Wait: r.Wait,
		Unused: r.Unused, Bucket: r.Source.Bucket, ReturnBy: int64(r.Source.ReturnBy),
	})
	return home.TokenGrant{
		Tokens: out.GetTokens(), NoRate: out.GetNoRate(),
		Took: time.Duration(out.GetTook()), FullIn: time.Duration(out.GetFullIn()),
		Source: home.TokenSource{Bucket: out.GetBucket(), ReturnBy: time.Duration(out.GetReturnBy())},
	}, err
}

func (s siblings) SendHold(ctx context.Context, group string, to int) error {
	_, err := atHome(ctx, s.m, limitClient.CopyHold,
		&peerv1.CopyHoldRequest{Shard: s.shardOf(to), Group: group, FromShard: s.shard})
	return err
}

func (s siblings) AskPermit(ctx context.Context, group string, r home.PermitRequest) (bool, error) {
	out, err := atHome(ctx, s.m, limitClient.AskPermit, &peerv1.AskPermitRequest{
		Shard: s.shardOf(0), Group: group, Partition: r.Partition, Want: r.Want, InUse: r.InUse,
		Impatient: r.Impatient, QuietIn: int64(r.QuietIn),
	})
	return out.GetGranted(), err
}

func (s siblings) FirstLimit(ctx context.Context, group string) (home.GroupLimit, error) {
	out, err := atHome(ctx, s.m, limitClient.ReadLimit, &peerv1.ReadLimitRequest{Shard: s.shardOf(0), Group: group})
	return home.GroupLimit{
		Paced: out.GetPaced(), Tokens: out.GetTokens(),
		NextIn: time.Duration(out.GetNextIn()), HeldFor: time.Duration(out.GetHeldFor()),
	}, err
}

// CopyHold implements api.Options.CopyHold.
func (m *Member) CopyHold(ctx context.Context, name, group string, from, to int) error {
	q, err := m.Queue(ctx, name)
	if err != nil || !m.View().Reached(catalog.LevelKeep) {
		return err
	}
	first := siblings{m, q.Shards[0]}
	limit, err := first.FirstLimit(ctx, group)
	for p := from; p < to && err == nil && limit.HeldFor > 0; p++ {
		err = first.SendHold(ctx, group, p)
	}
	return err
}

// atHome makes a call at this host, and then at the host that each refusal names.
func atHome[In, Out any](ctx context.Context, m *Member,
	call func(limitClient, context.Context, *connect.Request[In]) (*connect.Response[Out], error), in *In,
) (*Out, error) {
	ctx, cancel := context.WithTimeout(ctx, siblingTimeout)
	defer cancel()
	for hop, host := 0, m.id; ; hop++ {
		var client limitClient = limitService{m}
		if host != m.id {
			client = peerv1connect.NewLimitServiceClient(m.raft.Peers().Client(host))
		}
		out, err := call(client, ctx, connect.NewRequest(in))
		if err == nil {
			return out.Msg, nil
		}
		e := code.Of(peer.FromConnect(err))
		next := cmp.Or(e.HomeHost, e.LeaderHost)
		if hop == siblingHops || e.Effect != code.EffectNone || next == 0 || next == host || !m.Alive(next) {
			return nil, e
		}
		host = next
	}
}
