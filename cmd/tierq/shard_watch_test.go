package main

import (
	"context"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

func (s *checkShell) ListCatchUps(context.Context,
	*connect.Request[tierqv1.ListCatchUpsRequest]) (*connect.Response[tierqv1.ListCatchUpsResponse], error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	res := new(tierqv1.ListCatchUpsResponse)
	if len(s.catchUps) > 0 {
		res.CatchUps, s.catchUps = s.catchUps[:1], s.catchUps[1:]
	}
	return connect.NewResponse(res), nil
}

func TestShardWatch(t *testing.T) { fleettest.Run(t, testShardWatch) }

func testShardWatch(t *testing.T) {
	copying := &tierqv1.CatchUp{
		Queue: "q", Partition: 1, Host: 3, Phase: "copying",
		FetchedBytes: 3 << 20, MissingBytes: 10 << 20, ReusedBytes: 90 << 20, BytesPerSecond: 2 << 20,
		Sources: []*tierqv1.CatchUpSource{{Host: 1, Bytes: 3 << 20}, {Host: 2, LeftOut: "cut\x1b[2J"}},
	}
	s := (&checkShell{status: statusOf(nil, "ok", "unproven"),
		catchUps: []*tierqv1.CatchUp{copying, copying, copying, copying}}).start(t, "2")
	s.status.Replicas[1].CatchUp = &tierqv1.CatchUp{Host: 2, Phase: "proving"}

	out, _ := s.exits(0, "shard watch q/0 --once")
	require.Equal(t, "no replica is catching up\n", out)
	out, _ = s.exits(0, "shard watch q --once --json")
	require.Regexp(t, `"fetched": ?3145728`, out)
	require.Regexp(t, `"left_out": ?"cut`, out)
	out, _ = s.exits(0, "shard watch")
	require.Regexp(t, `copying +3.0 MiB +10.0 MiB +90.0 MiB +2.0 MiB +host 1: 3.0 MiB, host 2: .*left out: cut`, out)
	require.Equal(t, 1, strings.Count(out, "copying"), "an unchanged table is not repeated")
	require.NotContains(t, out, "\x1b")
	require.True(t, strings.HasSuffix(out, "no replica is catching up\n"))
	s.exits(exitUsage, "shard watch --once --follow")

	out, _, _ = s.run("doctor", "--addr", s.addr)
	require.Regexp(t, `catch-up +warn .*host 2 catches up \(proving\)`, out)
	s.exits(exitRefused, "shard release q/0 --host 2")
	s.exits(0, "shard release q/0 --host 2 --yes")
	require.Equal(t, []uint64{2}, s.released)
}
