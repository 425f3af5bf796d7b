package fleet

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/node/internal/partition"
)

func TestHostToAskPrefersTheLeaders(t *testing.T) {
	replicas := []partition.Replica{{Replica: 1, Host: 1}, {Replica: 2, Host: 2}, {Replica: 3, Host: 3}}
	alive := func(dead ...uint64) func(uint64) bool {
		return func(host uint64) bool { return !slices.Contains(dead, host) }
	}
	require.EqualValues(t, 3, hostToAsk(replicas, 3, 9, alive()))
	require.EqualValues(t, 1, hostToAsk(replicas, 0, 9, alive()), "nobody is known to lead")
	require.EqualValues(t, 2, hostToAsk(replicas, 3, 9, alive(1, 3)))
	require.EqualValues(t, 2, hostToAsk(replicas, 1, 1, alive()), "this host has no partition in service yet")
	require.Zero(t, hostToAsk(replicas, 1, 9, alive(1, 2, 3)))
}
