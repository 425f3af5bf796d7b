package catalog

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/code"
)

func goldenStandby(v *View) *View {
	d := v.d.fork()
	d.level, d.standbys = LevelStandby, map[uint64]bool{3: true}
	return &View{d: d}
}

func TestSetStandby(t *testing.T) {
	s := fleet(t, HostFull, HostFull, HostFull, HostWitness)
	apply(t, s, &SetStandby{3, true}, code.InvalidArgument) // below the level
	apply(t, s, &RaiseLevel{LevelStandby}, code.OK)
	apply(t, s, &SetStandby{9, true}, code.UnknownHost)
	require.Contains(t, apply(t, s, &SetStandby{4, true}, code.InvalidArgument).Detail, "witness")

	before := s.Seal()
	version := apply(t, s, &SetStandby{3, true}, code.OK).Version
	require.Equal(t, version, apply(t, s, &SetStandby{3, true}, code.OK).Version)
	require.False(t, before.HasStandby(), "a view never changes")
	v, err := DecodeView(EncodeView(s.Seal()))
	require.NoError(t, err)
	require.True(t, v.Standby(3))
	require.False(t, v.Standby(2))

	apply(t, s, &SetStandby{2, true}, code.OK)
	require.Contains(t, apply(t, s, &SetStandby{1, true}, code.InvalidArgument).Detail, "last active full host")
	apply(t, s, &SetStandby{2, false}, code.OK)
	apply(t, s, &RemoveHost{HostID: 3}, code.OK)
	require.False(t, s.Seal().HasStandby(), "the mark goes with its host")
}

func TestStandbyHasTheLastTurn(t *testing.T) {
	s := fleet(t, HostFull, HostFull, HostFull)
	apply(t, s, &RaiseLevel{LevelStandby}, code.OK)
	options := defaults()
	options.Partitions = 6
	q := apply(t, s, &CreateQueue{OperationID: 1, Name: "q", Options: options, Replicas: 3}, code.OK).Queue
	apply(t, s, &SetStandby{2, true}, code.OK)
	first := map[uint64]int{}
	for _, shard := range q.Shards {
		turns := s.Seal().Turns(shard, holdsMessages)
		require.Len(t, turns, 3)
		require.EqualValues(t, 2, turns[2].HostID)
		first[turns[0].HostID]++
	}
	require.Equal(t, map[uint64]int{1: 3, 3: 3}, first)
}
