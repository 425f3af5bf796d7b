package catalog

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/code"
)

// partners counts the hosts that share a partition with host 1, and returns the least and the greatest load.
func partners(t *testing.T, level uint32) (n, least, most int) {
	s := spareFleet(t, 27, 0)
	apply(t, s, &RaiseLevel{level}, code.OK)
	for i := range 6 {
		apply(t, s, newQueue(i, 3, 54), code.OK)
	}
	others := map[uint64]bool{}
	for _, p := range s.d.placements.from(FirstQueueShard) {
		if _, ok := p.OnHost(1); ok {
			for _, r := range p.Replicas {
				others[r.HostID] = true
			}
		}
	}
	least = s.d.load[1]
	for _, load := range s.d.load {
		least, most = min(least, load), max(most, load)
	}
	return len(others) - 1, least, most
}

func TestPartitionsAreScatteredSoThatManyHostsCanRepairOne(t *testing.T) {
	n, least, most := partners(t, LevelMessageMoves)
	require.Greater(t, n, 20)
	require.LessOrEqual(t, most-least, 1)
	n, _, _ = partners(t, LevelKeep)
	require.LessOrEqual(t, n, 4, "a released level keeps its rule")
}

func TestAFullDiskIsBetterThanNoQuorum(t *testing.T) {
	s := spareFleet(t, 4, 0)
	c := &AvoidingDisks{Full: []uint64{4}, Avoiding: Avoiding{Hosts: []uint64{2, 3}, Command: newQueue(0, 3, 1)}}
	apply(t, s, c, code.InvalidArgument)
	apply(t, s, &RaiseLevel{LevelMessageMoves}, code.OK)
	p := s.d.placements.at(apply(t, s, c, code.OK).Queue.Shards[0])
	_, placed := p.OnHost(4)
	require.True(t, placed)
}

func TestAvoidingDisksIsBounded(t *testing.T) {
	tooMany, create := make([]uint64, MaxHosts+1), Avoiding{Command: newQueue(0, 3, 1)}
	for _, c := range []Command{
		&AvoidingDisks{Full: tooMany, Avoiding: create}, &AvoidingDisks{Filling: tooMany, Avoiding: create},
		&Avoiding{Command: &AvoidingDisks{Avoiding: create}},
	} {
		_, err := Decode(Encode(c))
		require.ErrorIs(t, err, errMalformed)
	}
}
