package fleet

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// withStandby is a catalog whose queue has two partitions on the hosts 1 to 3, and whose standby is the given host.
func withStandby(t *testing.T, standby uint64) *catalog.View {
	s := catalog.NewState()
	apply := func(c catalog.Command) { r := s.Apply(1, c); require.NoError(t, r.Err()) }
	register := func(id uint64) {
		address := fmt.Sprint("h", id, ":1")
		h := catalog.Host{ID: id, Role: catalog.HostFull, RaftAddr: address, PeerAddr: address}
		apply(&catalog.RegisterHost{Host: h})
	}
	apply(&catalog.InitFleet{
		FleetID: catalog.FleetID{1}, Members: []catalog.Replica{{ID: 1, HostID: 1, Birth: catalog.BirthInitial}},
	})
	for id := range uint64(3) {
		register(id + 1)
	}
	apply(&catalog.RaiseLevel{Level: catalog.LevelStandby})
	options := queue.QueueOptions{Partitions: 2}
	options.EnsureDefaults()
	apply(&catalog.CreateQueue{OperationID: 1, Name: "q", Options: options, Replicas: 3})
	register(4)
	apply(&catalog.SetStandby{HostID: standby, Standby: true})
	return s.Seal()
}

func TestStandbyLag(t *testing.T) {
	v, now := withStandby(t, 3), time.Unix(1000, 0)
	near, far := map[uint64]uint64{2: 10, 3: 10}, map[uint64]uint64{2: 10, 3: 10} // by shard
	var meter lagMeter
	after := func(pause time.Duration, running ...uint64) *tierqv1.StandbyLag {
		now = now.Add(pause)
		s := meter.measure(now, v, running, func(shard uint64, r catalog.Replica) (applied, last uint64, known bool) {
			if r.HostID != 3 {
				return near[shard], near[shard] + 5, true // Entries that are not committed do not count.
			}
			last, known = far[shard]
			return 0, last, known
		})
		require.Zero(t, s.UncoveredPartitions)
		require.Len(t, s.Hosts, 1)
		return s.Hosts[0]
	}
	check := func(got *tierqv1.StandbyLag, ms, entries uint64, behind, unreported uint32) {
		t.Helper()
		require.Equal(t, []any{ms, entries, behind, unreported},
			[]any{got.LagMs, got.LagEntries, got.PartitionsBehind, got.PartitionsUnreported})
	}
	check(after(time.Second, 2, 3), 0, 0, 0, 0)
	for range 5 { // The standby follows a busy shard.
		far[2], near[2] = near[2], near[2]+3
		check(after(time.Second, 2, 3), 1000, 3, 1, 0)
	}
	near[3] += 4
	check(after(time.Second, 2, 3), 2000, 7, 2, 0)
	check(after(time.Hour), 3_602_000, 7, 2, 0) // Both shards have gone cold, and still count.
	far[2] = near[2]
	delete(far, 3)
	check(after(time.Second), 3_602_000, 0, 1, 1)
	far[3] = near[3]
	check(after(time.Second), 0, 0, 0, 0)
	require.Empty(t, meter.behind)
}

func TestPartitionsWithoutAStandby(t *testing.T) {
	v := withStandby(t, 4)
	s := new(lagMeter).measure(time.Now(), v, v.Shards(), func(uint64, catalog.Replica) (_, _ uint64, _ bool) {
		return 9, 9, true
	})
	require.EqualValues(t, 2, s.UncoveredPartitions)
	require.Equal(t, "default/q", s.UncoveredTenant+"/"+s.UncoveredQueue)
	require.Zero(t, s.Hosts[0].LagMs)
}
