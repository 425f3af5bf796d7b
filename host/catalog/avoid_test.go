package catalog

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/code"
)

// spareFleet has full hosts and then witnesses, and the newest level.
func spareFleet(t *testing.T, full, witnesses int) *State {
	t.Helper()
	var roles []HostRole
	for i := range full + witnesses {
		roles = append(roles, map[bool]HostRole{true: HostFull, false: HostWitness}[i < full])
	}
	s := fleet(t, roles...)
	apply(t, s, &RaiseLevel{LevelForget}, code.OK)
	return s
}

func newQueue(n int, replicas, partitions uint32) *CreateQueue {
	c := &CreateQueue{OperationID: uint64(n + 1), Name: fmt.Sprint("q", n), Options: defaults(), Replicas: replicas}
	c.Options.Partitions = partitions
	if replicas == 2 {
		c.Witnesses = 1
	}
	return c
}

func TestPlacementAvoidsHostsThatAreDown(t *testing.T) {
	for name, c := range map[string]struct {
		full, witnesses int
		replicas        uint32
		down            []uint64
		load            map[uint64]int // of 4 partitions and 2 more; nil: refused
	}{
		"a spare full host": {3, 1, 2, []uint64{2}, map[uint64]int{1: 6, 3: 6, 4: 6}},
		"a spare witness":   {2, 2, 2, []uint64{3}, map[uint64]int{1: 6, 2: 6, 4: 6}},
		"three of four":     {4, 0, 3, []uint64{1}, map[uint64]int{2: 6, 3: 6, 4: 6}},
		"no choice":         {2, 1, 2, []uint64{2}, map[uint64]int{1: 6, 2: 6, 3: 6}},
		"the witness alone": {2, 1, 2, []uint64{1, 2}, nil},
		"a full host alone": {3, 1, 2, []uint64{2, 3, 4}, nil},
		"two of five":       {5, 0, 5, []uint64{1, 2, 3}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			s := spareFleet(t, c.full, c.witnesses)
			create := newQueue(0, c.replicas, 4)
			if c.load == nil {
				refusal := apply(t, s, &Avoiding{c.down, create}, code.Unavailable).Detail
				require.Contains(t, refusal, fmt.Sprint("host ", c.down[1]))
				q := apply(t, s, create, code.OK).Queue
				require.Equal(t, q, apply(t, s, &Avoiding{c.down, create}, code.OK).Queue, "a queue that exists")
				apply(t, s, &Avoiding{c.down, &GrowQueue{Name: q.Name, ExpectedID: q.ID, Partitions: 6}}, code.Unavailable)
				return
			}
			q := apply(t, s, &Avoiding{c.down, create}, code.OK).Queue
			apply(t, s, &Avoiding{c.down, &GrowQueue{Name: q.Name, ExpectedID: q.ID, Partitions: 6}}, code.OK)
			load := map[uint64]int{}
			for _, shard := range s.Seal().AllShards(q) {
				for _, r := range s.d.placements.at(shard).Replicas {
					load[r.HostID]++
				}
			}
			require.Equal(t, c.load, load)
		})
	}
}

// The least loaded witness shares a domain with a full host that is up, and would force a replica onto a dead host.
func TestASecondCopyDecidesAmongWitnesses(t *testing.T) {
	s := spareFleet(t, 3, 2)
	beside := host(4, HostWitness)
	beside.Domain, beside.Version = "rack1", 1
	apply(t, s, &RegisterHost{beside}, code.OK)
	q := apply(t, s, &Avoiding{[]uint64{2}, newQueue(0, 2, 1)}, code.OK).Queue
	var hosts []uint64
	for _, r := range s.d.placements.at(q.Shards[0]).Replicas {
		hosts = append(hosts, r.HostID)
	}
	require.ElementsMatch(t, []uint64{1, 3, 5}, hosts)
}

func TestAvoidingIsBounded(t *testing.T) {
	create := newQueue(0, 2, 1)
	apply(t, fleet(t, HostFull, HostFull, HostWitness), &Avoiding{[]uint64{2}, create}, code.InvalidArgument)
	for _, c := range []*Avoiding{
		{nil, &Avoiding{nil, create}}, {nil, &DrainHost{HostID: 1}}, {make([]uint64, MaxHosts+1), create},
	} {
		_, err := Decode(Encode(c))
		require.ErrorIs(t, err, errMalformed)
	}
}

func TestTurnsSpreadOverAllFullHosts(t *testing.T) {
	for full := 2; full <= 7; full++ {
		for replicas := uint32(2); replicas <= uint32(min(full, 3)); replicas++ {
			for _, partitions := range []uint32{1, 2, 3, 8, 60} {
				s := spareFleet(t, full, 1)
				var shards []uint64
				for n := 0; len(shards) < 50*full; n++ {
					shards = append(shards, s.Apply(1, newQueue(n, replicas, partitions)).Queue.Shards...)
				}
				leads, all := map[uint64]int{}, len(shards)
				for _, shard := range shards {
					leads[s.Seal().Turns(shard, holdsMessages)[0].HostID]++
				}
				if int(replicas) == full && partitions > 1 && int(partitions)%full != 0 {
					continue // Without spare hosts, each queue's first partition is the first host's.
				}
				for id := range uint64(full) {
					require.InEpsilon(t, all/full, leads[id+1], 0.25, "%d of %d hosts, %d partitions: %v",
						replicas, full, partitions, leads)
				}
			}
		}
	}
}

// Hosts of a release deal by Placement.Turns, and must agree.
func TestTurnsWaitForTheLevel(t *testing.T) {
	s := fleet(t, HostFull, HostFull, HostFull, HostFull, HostWitness)
	for _, shard := range apply(t, s, newQueue(0, 2, 8), code.OK).Queue.Shards {
		require.Equal(t, s.d.placements.at(shard).Turns(8, holdsMessages), s.Seal().Turns(shard, holdsMessages))
	}
}
