package election

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/hosttest"
	"github.com/tierq/tierq/queue"
)

func TestStandbyCampaignsAfterACrashOnlyIfNoOtherReplicaMay(t *testing.T) {
	agree, random := map[uint64]bool{2: true, 3: true}, func() float64 { return 0 }
	plan := func(shard uint64, self queue.ReplicaID, standby func(uint64) bool) []attempt {
		c := candidate{shard: shard, run: &engine.Replica{ID: self}, oldLeader: 1, standby: standby}
		require.True(t, c.setRank(hosttest.ThreeFull(), agree))
		return planElections([]candidate{c}, random)
	}
	second := func(host uint64) bool { return host == 2 }
	for shard := range uint64(4) {
		require.Empty(t, plan(shard, 2, second))
		require.Equal(t, firstAttempt, plan(shard, 3, second)[0].at)
		require.False(t, GoesFirst(hosttest.ThreeFull(), &engine.Replica{ID: 2}, 1, nil, agree, second))
		require.NotEmpty(t, plan(shard, 2, func(host uint64) bool { return host != 1 }), "only standbys are left")
	}
}

func TestDeferralEnds(t *testing.T) {
	const timeout = time.Second
	var d deferral
	now := time.Unix(1000, 0)
	after := func(pause time.Duration) bool { now = now.Add(pause); return d.defers(now, timeout) }
	require.True(t, after(0))
	require.True(t, after(timeout))
	require.False(t, after(timeout), "the other replicas have had their turn")
	require.False(t, after(2*timeout), "the shard still has no leader")
	require.True(t, after(time.Minute), "another loss of the leader")
	d.waive(now)
	require.False(t, after(0))
}
