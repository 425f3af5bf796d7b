package client

import (
	"context"
	"errors"
	"strings"
	"time"

	"connectrpc.com/connect"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/code"
)

const (
	// checkPoll is how long a host holds a question about a running round.
	checkPoll = time.Second
	// maxLostRounds bounds the rounds of one CheckShard, in case the round itself ends its host.
	maxLostRounds = 5
	// diffWait is how long a host may take to fetch the evidence of the other hosts.
	diffWait = 20 * time.Second
)

type checkStubs = tierqv1connect.CheckServiceClient

// CheckShard compares the full replicas of a partition at one log index, and returns the finished round. A difference
// is no error: see the round's Verdict. The call takes an operator.
//
// Only ctx bounds the whole round, which goes on in the fleet when ctx ends. If the round's host is lost, CheckShard
// begins another round, five in all. progress may be nil; it gets the running round about once a second.
func (c *Client) CheckShard(ctx context.Context, queue string, partition uint32,
	progress func(*tierqv1.CheckRound)) (*tierqv1.CheckRound, error) {
	return c.checkUntilDone(ctx, &tierqv1.BeginCheckRequest{Queue: queue, Partition: partition}, progress)
}

func (c *Client) checkUntilDone(ctx context.Context, of *tierqv1.BeginCheckRequest,
	progress func(*tierqv1.CheckRound)) (*tierqv1.CheckRound, error) {
	for range maxLostRounds {
		if round, err := c.checkOnce(ctx, of, progress); round != nil || err != nil {
			return round, err
		}
	}
	return nil, code.New(code.Unavailable, "%d rounds were lost with their hosts: run `tierq doctor`", maxLostRounds)
}

// checkOnce follows one round to its end, and returns nil if the round is lost.
func (c *Client) checkOnce(ctx context.Context, of *tierqv1.BeginCheckRequest,
	progress func(*tierqv1.CheckRound)) (*tierqv1.CheckRound, error) {
	begun, err := callCheck(ctx, c, read(route{}), checkStubs.BeginCheck, of)
	if err != nil {
		return nil, err
	}
	round := begun.Round
	for round != nil && round.Phase != "done" {
		if progress != nil {
			progress(round)
		}
		res, err := callCheck(ctx, c, how{idempotent: true, wait: checkPoll}, checkStubs.AwaitCheck,
			&tierqv1.AwaitCheckRequest{
				Queue: of.Queue, Partition: of.Partition, Catalog: of.Catalog, Host: begun.Host, RoundId: round.Id,
				WaitMs: uint32(checkPoll.Milliseconds()),
			})
		if err != nil {
			return nil, err
		}
		round = res.Round
	}
	return round, nil
}

// CheckStatus returns a partition's last round and the standing of its full replicas.
func (c *Client) CheckStatus(ctx context.Context, queue string,
	partition uint32) (*tierqv1.CheckStatusResponse, error) {
	return callCheck(ctx, c, read(route{}), checkStubs.CheckStatus,
		&tierqv1.CheckStatusRequest{Queue: queue, Partition: partition})
}

// ShardDiff returns the keys of the newest round that found a partition's replicas to differ.
func (c *Client) ShardDiff(ctx context.Context, req *tierqv1.ShardDiffRequest) (*tierqv1.ShardDiffResponse, error) {
	return callCheck(ctx, c, how{idempotent: true, wait: diffWait}, checkStubs.ShardDiff, req)
}

// ReleaseReplica ends the quarantine of a host's replica without a repair, so the replica may serve wrong data. The
// call takes an operator, and changes nothing if the replica is neither quarantined nor unproven.
func (c *Client) ReleaseReplica(ctx context.Context, queue string, partition uint32, host uint64) error {
	_, err := callCheck(ctx, c, write(true), checkStubs.ReleaseReplica,
		&tierqv1.ReleaseReplicaRequest{Queue: queue, Partition: partition, Host: host})
	return err
}

// ListCatchUps returns the replicas that fetch a state, or wait for its proof. The call takes an operator.
func (c *Client) ListCatchUps(ctx context.Context,
	req *tierqv1.ListCatchUpsRequest) (*tierqv1.ListCatchUpsResponse, error) {
	return callCheck(ctx, c, read(route{}), checkStubs.ListCatchUps, req)
}

// callCheck is call for CheckService. It passes over the hosts of an older version, which lack the service, and
// returns code.Malformed if no other host is left.
func callCheck[Req, Res any](ctx context.Context, c *Client, h how,
	f func(checkStubs, context.Context, *connect.Request[Req]) (*connect.Response[Res], error),
	req *Req) (*Res, error) {
	var addr string
	at := func(a *apis) method[Req, Res] {
		addr = a.addr
		return func(ctx context.Context, r *connect.Request[Req]) (*connect.Response[Res], error) {
			return f(a.check(), ctx, r)
		}
	}
	for older := map[string]bool{}; ; older[addr] = true {
		res, err := call(ctx, c, h, at, req)
		if !lacksCall(req, err) {
			return res, err
		}
		if older[addr] {
			return nil, code.New(code.Malformed, "%s runs an older version, which does not compare replicas: "+
				"ask an upgraded host, or compare the shard's digests", addr)
		}
		c.router.moveOn(addr)
	}
}

// lacksCall reports whether an error says that the host does not know the call of req.
func lacksCall(req any, err error) bool {
	e, ok := errors.AsType[*code.Error](err)
	if !ok || e.Effect != code.EffectNone {
		return false
	}
	switch req.(type) {
	case *tierqv1.CheckStatusRequest, *tierqv1.ShardDiffRequest:
		// These calls take an admin, but a host demands an operator for every call that it does not know.
		if e.Code == code.NotPermitted && strings.HasSuffix(e.Text, ": operator") {
			return true
		}
	}
	return connect.CodeOf(e.Cause) == connect.CodeUnimplemented
}
