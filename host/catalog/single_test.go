package catalog

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/code"
)

// single is the catalog of a single server with a queue of so many partitions, all started.
func single(t *testing.T, partitions uint32) (*State, Queue) {
	t.Helper()
	s := NewState()
	apply(t, s, &InitFleet{FleetID: FleetID{7}, Members: []Replica{{ID: 1, HostID: 1, Birth: BirthInitial}}}, code.OK)
	apply(t, s, &RegisterHost{host(1, HostFull)}, code.OK)
	create := &CreateQueue{OperationID: 1, Name: "q", Options: defaults(), Replicas: 1}
	create.Options.Partitions = partitions
	apply(t, s, create, code.InvalidArgument) // the old rule holds below the level
	apply(t, s, &RaiseLevel{LevelSingle}, code.OK)
	q := apply(t, s, create, code.OK).Queue
	for _, shard := range s.Seal().Shards() {
		apply(t, s, &ReplicaReport{Shard: shard, Replica: 1, Kind: ReportStarted, Nonce: 1}, code.OK)
	}
	return s, q
}

// widen makes a planned move that adds a replica, to its end.
func widen(t *testing.T, s *State, planned Planned) {
	t.Helper()
	apply(t, s, planned.Command(), code.OK)
	apply(t, s, planned.Command(), code.OK)
	m, _ := s.Seal().Move(planned.Shard)
	apply(t, s, &ReplicaReport{Shard: m.Shard, Replica: m.To, Kind: ReportStarted, Nonce: 1}, code.OK)
	for _, e := range []MoveEvent{MoveAdded, MovePromoted} {
		apply(t, s, &MoveReport{Shard: m.Shard, To: m.To, Event: e}, code.OK)
	}
	require.Empty(t, s.Seal().Moves())
}

func TestOnlyASingleServerHasQueuesOfOneReplica(t *testing.T) {
	s := fleet(t, HostFull, HostFull, HostWitness)
	apply(t, s, &RaiseLevel{LevelSingle}, code.InvalidArgument)
	apply(t, s, &RaiseLevel{LevelLimits}, code.OK)
	apply(t, s, &CreateQueue{OperationID: 1, Name: "q", Options: defaults(), Replicas: 1}, code.InvalidArgument)
	apply(t, s, &Replicate{2, 1}, code.InvalidArgument)

	s, _ = single(t, 1)
	apply(t, s, &RaiseLevel{LevelLimits}, code.OK)
	require.EqualValues(t, LevelSingle, s.Seal().Level())
	r := apply(t, s, &CreateQueue{OperationID: 2, Name: "r", Options: defaults(), Replicas: 3}, code.NoPlacement)
	require.Contains(t, r.Detail, "--replicas 1")
	read, err := DecodeView(EncodeView(s.Seal()))
	require.NoError(t, err)
	require.True(t, read.Single())
}

func TestCatalogOfOneWaitsForTwoMoreHosts(t *testing.T) {
	s, _ := single(t, 1)
	step := func(alive func(uint64) bool) Planned {
		planned, _ := s.Seal().CatalogStep(alive, nowhere)
		return planned
	}
	apply(t, s, &RegisterHost{host(2, HostFull)}, code.OK)
	require.Zero(t, step(everywhere), "two voters would stop with either host")
	require.Empty(t, s.Seal().Rebalance(everywhere))
	create := &CreateQueue{OperationID: 2, Name: "r", Options: defaults(), Replicas: 1}
	shard := apply(t, s, create, code.OK).Queue.Shards[0]
	p, _ := s.Seal().Placement(shard)
	require.EqualValues(t, 1, p.Replicas[0].HostID, "not on the emptier host, which may not even run")
	apply(t, s, &DrainHost{HostID: 1}, code.OK)
	require.False(t, step(everywhere).Possible())
	require.Contains(t, step(everywhere).Reason, "two other hosts")
	apply(t, s, &DrainHost{HostID: 1, Cancel: true}, code.OK)

	apply(t, s, &RegisterHost{host(3, HostWitness)}, code.OK)
	require.Zero(t, step(func(id uint64) bool { return id != 3 }))
	widen(t, s, step(everywhere))
	widen(t, s, step(everywhere))
	p, _ = s.Seal().Placement(ShardID)
	all, full := p.Voters()
	require.Equal(t, [2]int{3, 2}, [2]int{all, full})
	apply(t, s, create, code.OK) // a repeat
	apply(t, s, &CreateQueue{OperationID: 3, Name: "s", Options: defaults(), Replicas: 1}, code.InvalidArgument)
}

func TestReplicate(t *testing.T) {
	for _, third := range []HostRole{HostWitness, HostFull} {
		t.Run(third.String(), func(t *testing.T) {
			layout := map[HostRole]*Replicate{HostWitness: {2, 1}, HostFull: {3, 0}}[third]
			s, q := single(t, 2)
			apply(t, s, &RegisterHost{host(2, HostFull)}, code.OK)
			apply(t, s, layout, code.NoPlacement)
			apply(t, s, &RegisterHost{host(3, third)}, code.OK)
			apply(t, s, &Replicate{5, 0}, code.InvalidArgument)
			apply(t, s, &Reseat{Shard: q.Shards[0], ToHost: 2}, code.MutationFenced)
			require.Empty(t, s.Seal().Replication(everywhere))
			version := apply(t, s, layout, code.OK).Version
			require.Equal(t, version, apply(t, s, layout, code.OK).Version)
			apply(t, s, &Reseat{Shard: q.Shards[0], ToHost: 1}, code.NoPlacement)

			blocked := s.Seal().Replication(func(id uint64) bool { return id != 3 })
			require.Len(t, blocked, 2)
			require.False(t, blocked[0].Possible(), "a second replica waits for the third's host")
			widen(t, s, s.Seal().Replication(everywhere)[1])
			require.Equal(t, q.Shards[1], s.Seal().Replication(everywhere)[0].Shard, "two voters are the most urgent")
			for range 3 {
				widen(t, s, s.Seal().Replication(everywhere)[0])
			}
			require.Empty(t, s.Seal().Replication(everywhere))
			require.Equal(t, []uint64{ShardID}, s.Seal().Unreplicated())
			for _, shard := range q.Shards {
				p, _ := s.Seal().Placement(shard)
				all, full := p.Voters()
				require.Equal(t, [2]int{3, int(layout.Replicas)}, [2]int{all, full})
			}
		})
	}
}

func TestSecondReplicaThatIsGivenUp(t *testing.T) {
	s, q := single(t, 1)
	shard := q.Shards[0]
	apply(t, s, &RegisterHost{host(2, HostFull)}, code.OK)
	apply(t, s, &RegisterHost{host(3, HostWitness)}, code.OK)
	apply(t, s, &Replicate{2, 1}, code.OK)
	apply(t, s, &Reseat{Shard: shard, ToHost: 3}, code.InvalidArgument) // the witness comes last
	apply(t, s, s.Seal().Replication(everywhere)[0].Command(), code.OK)
	m, _ := s.Seal().Move(shard)
	require.True(t, s.Seal().MayPromote(m, everywhere))
	require.False(t, s.Seal().MayPromote(m, func(id uint64) bool { return id != 3 }))

	apply(t, s, &RemoveHost{HostID: 2, Lost: true}, code.OK)
	apply(t, s, &MoveReport{Shard: shard, To: m.To, Event: MoveAborted}, code.OK)
	apply(t, s, &MoveReport{Shard: shard, To: m.To, Event: MoveDone}, code.OK)
	p, _ := s.Seal().Placement(shard)
	require.True(t, p.Alone())
	require.False(t, s.Seal().Replication(everywhere)[0].Possible())
	apply(t, s, &RegisterHost{host(4, HostFull)}, code.OK)
	require.Equal(t, []Planned{{Shard: shard, ToHost: 4, Why: WhyReplicate}}, s.Seal().Replication(everywhere))
}
