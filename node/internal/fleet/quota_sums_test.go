package fleet

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
)

func emptySums() *sums {
	return &sums{shards: map[uint64]counted{}, tenants: map[string]*tenantSum{}, groups: hostGroups{},
		unmatched: map[uint64]struct{}{}}
}

func TestSumsCountGroupsAtFullReplicas(t *testing.T) {
	s := emptySums()
	replicas := []catalog.Replica{
		{HostID: 1}, {HostID: 2, State: catalog.ReplicaStarted}, {HostID: 3, Birth: catalog.BirthWitness},
		{HostID: 4, State: catalog.ReplicaStarted + 1},
	}
	s.set(2, counted{"a", replicas, 10, 15, 2, 0})
	s.set(3, counted{"a", replicas[:1], 100, 150, 1, 0})
	s.set(4, counted{"b", replicas[1:], 7, 8, 5, 0})
	require.Equal(t, tenantSum{stored: 110, charged: 165, groups: hostGroups{1: 3, 2: 2}, shards: 2}, *s.tenants["a"])
	require.Equal(t, hostGroups{1: 3, 2: 7}, s.groups)
}

// Sums that change by difference equal those that are counted anew, and keep nothing of a tenant that has gone.
func TestSumsDoNotDrift(t *testing.T) {
	random, s := rand.New(rand.NewPCG(1, 2)), emptySums()
	const shards, hosts = 12, 3
	for range 2000 {
		var c counted
		if random.IntN(4) > 0 {
			c = counted{
				[]string{"a", "b", "c"}[random.IntN(3)], []catalog.Replica{{HostID: random.Uint64N(hosts)}},
				random.Uint64N(1000), random.Uint64N(1000), random.Uint32N(5), random.Uint64N(3),
			}
		}
		s.set(random.Uint64N(shards), c)
		anew := emptySums()
		for shard, c := range s.shards {
			anew.set(shard, c)
		}
		require.Len(t, s.tenants, len(anew.tenants))
		require.Equal(t, anew.unmatched, s.unmatched)
		for name, want := range anew.tenants {
			got := s.tenants[name]
			require.Equal(t, [2]uint64{want.stored, want.charged}, [2]uint64{got.stored, got.charged})
			require.Equal(t, want.unmatched, got.unmatched)
			for host := range uint64(hosts) {
				require.Equal(t, want.groups[host], got.groups[host])
				require.Equal(t, anew.groups[host], s.groups[host])
			}
		}
	}
	for shard := range uint64(shards) {
		s.set(shard, counted{})
	}
	require.Empty(t, s.tenants)
	require.Empty(t, s.shards)
}
