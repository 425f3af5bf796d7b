package api

import (
	"testing"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

func TestLooksAskNoSilentHost(t *testing.T) {
	f := Fleet{
		Self:     1,
		Hosts:    []HostInfo{{ID: 2}, {ID: 3, Alive: true, API: "c:1"}, {ID: 4, Alive: true}},
		CutLinks: []CutLink{{From: 1, To: 3}, {From: 1, To: 4, Raft: true}, {From: 3, To: 4}},
	}
	require.ErrorContains(t, f.mayLook(2), "host 2 is silent")
	require.ErrorContains(t, f.mayLook(3), "peer port of host 3")
	require.Equal(t, "c:1", code.Of(f.mayLook(3)).HomeAPI, "the client can go there itself")
	require.NoError(t, f.mayLook(4), "the way to its peer port is open")
	f.CutLinks[0].Relay = 4
	require.NoError(t, f.mayLook(3), "host 4 relays the call")
	f.Hosts[0].Health.State = tierqv1.HealthGone
	require.ErrorContains(t, f.mayLook(2), "host 2 is silent")
	f.Hosts[0].Health.State = tierqv1.HealthHealthy
	require.ErrorContains(t, f.mayLook(2), "peer port of host 2", "another host hears it")
	require.True(t, isLook(&tierqv1.ShardDigestRequest{}))
	require.False(t, isLook(&tierqv1.PublishRequest{}))
}
