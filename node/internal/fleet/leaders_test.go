package fleet

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPlanLeaders(t *testing.T) {
	all := func(hosts ...uint64) func(uint64) []uint64 { return func(uint64) []uint64 { return hosts } }
	require.Empty(t, planLeaders(nil, nil, all(1, 2)))
	require.Empty(t, planLeaders(map[uint64]uint64{2: 1}, []uint64{2}, all(1, 2)), "one more is even")
	require.Equal(t, []leaderMove{{2, 1, 2}}, planLeaders(map[uint64]uint64{2: 1, 3: 1}, []uint64{2, 3}, all(1, 2)))
	require.Equal(t, []leaderMove{{3, 1, 2}}, planLeaders(map[uint64]uint64{2: 1, 3: 1}, []uint64{3}, all(1, 2)), "what is not movable stays")
	require.Empty(t, planLeaders(map[uint64]uint64{2: 1, 3: 1}, []uint64{2, 3}, all(1)))
	leads := map[uint64]uint64{}
	var shards []uint64
	for shard := uint64(2); shard < 11; shard++ {
		leads[shard] = 1
		shards = append(shards, shard)
	}
	count := map[uint64]int{1: 9}
	for _, m := range planLeaders(leads, shards, all(1, 2, 3)) {
		require.Equal(t, leads[m.shard], m.from)
		count[m.from]--
		count[m.to]++
	}
	require.Equal(t, map[uint64]int{1: 3, 2: 3, 3: 3}, count)
}
