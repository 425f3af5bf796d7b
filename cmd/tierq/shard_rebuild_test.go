package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client/clienttest"
	"github.com/tierq/tierq/queue/code"
)

func TestShardRebuild(t *testing.T) { fleettest.Run(t, testShardRebuild) }

func testShardRebuild(t *testing.T) {
	const catalogShard = 1
	s := newShell(t, 1)
	steps := []string{"yield", "clear", "clear", "wipe", "add", "catch-up"}
	asked := 0
	clienttest.Answer(s.fleet, func(r *tierqv1.RebuildReplicaRequest) (*tierqv1.RebuildReplicaResponse, error) {
		if r.Host == 9 {
			return nil, code.New(code.ReplicaNeeded, "no other full replica of shard %d runs", r.Shard)
		}
		require.EqualValues(t, catalogShard, r.Shard)
		return &tierqv1.RebuildReplicaResponse{}, nil
	})
	clienttest.Answer(s.fleet, func(*tierqv1.ListHostsRequest) (*tierqv1.ListHostsResponse, error) {
		l := &tierqv1.ListHostsResponse{Moves: []*tierqv1.ReplicaMove{{Shard: 7, Queue: "q", FromHost: 2, ToHost: 4, Step: "add", Why: "draining"}}}
		if asked < len(steps) {
			l.Moves = append(l.Moves, &tierqv1.ReplicaMove{Shard: catalogShard, FromHost: 2, ToHost: 2, Step: steps[asked], Why: "rebuild"})
		}
		asked++
		return l, nil
	})
	out, errs, exit := s.run("shard", "rebuild", "--catalog", "--host", "2")
	require.Zero(t, exit, errs)
	require.Equal(t, "SHARD  HOST  RESULT\n1      2     rebuilt\n", out)
	require.Equal(t, "moves its homes to other hosts\nleaves the shard\nremoves its data\nthe new replica is added\nthe new replica catches up\n", errs)
	asked = 1
	require.Contains(t, s.ok("shard", "rebuild", "--catalog", "--host", "2", "--no-wait"), "leaves the shard")

	_, errs, exit = s.run("shard", "rebuild", "--catalog", "--host", "9")
	require.Equal(t, exitRefused, exit)
	require.Contains(t, errs, "no other full replica")
	for _, bad := range [][]string{{"q"}, {"--host", "2"}, {"q", "--catalog", "--host", "2"}, {"q/x", "--host", "2"}, {"q/9", "--host", "2"}} {
		_, errs, exit := s.run(append([]string{"shard", "rebuild"}, bad...)...)
		require.NotZero(t, exit, "%v: %s", bad, errs)
	}
}
