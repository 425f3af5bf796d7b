package node

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/swarm"
)

func TestACheckAdvisesAnUpgradeOnlyForAnOlderHost(t *testing.T) {
	silent := swarm.Member{Host: 1, Absent: "the host is silent"}
	err := refuseCheck([]swarm.Member{silent, {Host: 2, Absent: "the replica is catching up"}})
	require.True(t, code.Is(err, code.Unavailable), err)
	require.ErrorContains(t, err, "host 1: the host is silent; host 2: the replica is catching up")

	err = refuseCheck([]swarm.Member{silent, {Host: 2, Absent: errOlderVersion.Error()}})
	require.True(t, code.Is(err, code.LimitReached), err)
	require.ErrorContains(t, err, "upgrade those hosts")
}
