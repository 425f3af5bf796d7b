package catalog

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/code"
)

// deleteOne creates and deletes a queue, and reports the removal of its replicas but for the one on a host.
func deleteOne(t *testing.T, s *State, operation, butHost uint64) (shard uint64) {
	q := apply(t, s, creation(operation, "", "q", 1), code.OK).Queue
	apply(t, s, deletion(q), code.OK)
	p, _ := s.Seal().Placement(q.Shards[0])
	for _, r := range p.Replicas {
		if r.HostID != butHost {
			apply(t, s, &ReplicaReport{Shard: p.Shard, Replica: r.ID, Kind: ReportRemoved}, code.OK)
		}
	}
	return p.Shard
}

func TestDeletedShardsAreForgotten(t *testing.T) {
	s := fleet(t, HostFull, HostFull, HostFull)
	apply(t, s, &RaiseLevel{LevelLabels}, code.OK)
	early, waiting := deleteOne(t, s, 1, 0), deleteOne(t, s, 2, 3)
	require.False(t, s.Seal().Forgotten(early), "an older version keeps the placement")

	apply(t, s, &RaiseLevel{LevelForget}, code.OK)
	late := deleteOne(t, s, 3, 0)
	v, err := DecodeView(EncodeView(s.Seal()))
	require.NoError(t, err)
	require.Equal(t, []uint64{waiting}, v.ShardsOf(3), "host 3 must still learn of the deletion")
	for _, shard := range []uint64{early, late} {
		p, known := v.Placement(shard)
		require.True(t, known && p.Deleted && v.Forgotten(shard))
		apply(t, s, &ReplicaReport{Shard: shard, Replica: 1, Kind: ReportStarted, Nonce: 1}, code.QueueRetired)
		again := apply(t, s, &ReplicaReport{Shard: shard, Replica: 1, Kind: ReportRemoved}, code.OK)
		require.Equal(t, v.Version(), again.Version)
	}
	_, known := v.Placement(late + 1)
	require.False(t, known || v.Forgotten(late+1) || v.Forgotten(ShardID) || v.Forgotten(0))

	apply(t, s, &RemoveHost{HostID: 3, Lost: true}, code.OK)
	require.Equal(t, 1, s.d.placements.Len(), "a removed host reports nothing any more")
}

func TestLevelForgetKeepsTheSingleServersRules(t *testing.T) {
	s := NewState()
	first := []Replica{{ID: 1, HostID: 1, Birth: BirthInitial}}
	apply(t, s, &InitFleet{FleetID: FleetID{7}, Members: first}, code.OK)
	for _, level := range []uint32{LevelSingle, LevelLabels, LevelForget} {
		apply(t, s, &RaiseLevel{level}, code.OK)
		require.True(t, s.Seal().Single())
	}
}
