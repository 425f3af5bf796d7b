package moves

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/queue"
)

// withLostHost returns a catalog in which each of some queues has lost a replica.
func withLostHost(t *testing.T, queues int) *catalog.View {
	s := catalog.NewState()
	apply := func(c catalog.Command) { r := s.Apply(1, c); require.NoError(t, r.Err()) }
	var members []catalog.Replica
	for id := range uint64(3) {
		members = append(members, catalog.Replica{ID: queue.ReplicaID(id + 1), HostID: id + 1, Birth: catalog.BirthInitial})
	}
	apply(&catalog.InitFleet{FleetID: catalog.FleetID{7}, MACKey: [32]byte{9}, Members: members})
	for _, m := range members {
		name := fmt.Sprint("h", m.HostID)
		apply(&catalog.RegisterHost{Host: catalog.Host{
			ID: m.HostID, Role: catalog.HostFull, RaftAddr: name + ":1", PeerAddr: name + ":2", ClientAddr: name + ":3",
		}})
	}
	var options queue.QueueOptions
	options.EnsureDefaults()
	for i := range queues {
		apply(&catalog.CreateQueue{OperationID: uint64(i + 1), Name: fmt.Sprint("q", i), Options: options, Replicas: 3})
	}
	apply(&catalog.RemoveHost{HostID: 3, Lost: true})
	return s.Seal()
}

func TestWindowTakesRunningShardsFirst(t *testing.T) {
	v := withLostHost(t, 2*windowShards+10)
	all := v.Needing(catalog.NeedLost, 0, v.CountNeeding(catalog.NeedLost))
	running := []uint64{all[5], all[len(all)-1]}
	warm := func() []uint64 { return append([]uint64{catalog.ShardID}, running...) }

	var w window
	seen := map[uint64]bool{}
	for range 4 {
		shards := w.of(v, catalog.NeedLost, warm)
		require.Equal(t, running, shards[:2])
		require.NotContains(t, shards[2:], running[0])
		require.LessOrEqual(t, len(shards), windowShards+2)
		for _, shard := range shards {
			seen[shard] = true
		}
		w.advance(v, nil)
	}
	require.Len(t, seen, len(all), "blocked shards do not hide the others")
	require.Contains(t, w.of(v, catalog.NeedLost, warm), all[windowShards], "the window goes round")
	require.Empty(t, w.of(v, catalog.NeedDraining, warm))
}
