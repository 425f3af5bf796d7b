package host

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/internal/fleettest"
)

func TestStoppedReplicaHoldsNoRequests(t *testing.T) {
	fleettest.Run(t, testStoppedReplicaHoldsNoRequests)
}

func testStoppedReplicaHoldsNoRequests(t *testing.T) {
	f, shard := newMistakeFleet(t)
	h := f.leader(shard)
	slots := readSlotsOf(h.engine.nodeHost, shard)
	require.NotEmpty(t, slots[0])
	require.NotEmpty(t, slots[1])
	_ = h.ReadIndex(t.Context(), shard) // Any outcome leaves the request in its slot.
	h.runner.stop(shard)
	held := slices.Concat(slots[0], slots[1])
	require.False(t, slices.ContainsFunc(held, func(r *dragonboat.RequestState) bool { return r != nil }))
}

func TestStoppedReplicaLeavesNoMarks(t *testing.T) {
	fleettest.Run(t, testStoppedReplicaLeavesNoMarks)
}

func testStoppedReplicaLeavesNoMarks(t *testing.T) {
	f := newTestFleet(t, 2, 1)
	f.startAll()
	h := f.hosts[1]
	q, err := h.CreateQueue(within(t, patience), catalog.CreateQueue{OperationID: 1, Name: "q", Replicas: 2, Witnesses: 1})
	require.NoError(t, err)
	require.Equal(t, 4, dropReadyMarks(h.engine.nodeHost, catalog.ShardID), "the marks of a start")
	shard := q.Shards[0]
	eventually(t, "the replica runs", func() bool { _, runs := h.SelfReplica(shard); return runs })
	require.NoError(t, h.DeleteQueue(within(t, patience), catalog.DeleteQueue{OperationID: 2, Name: "q"}))
	eventually(t, "the shard is forgotten", func() bool { return h.Catalog().Forgotten(shard) })
	require.Zero(t, dropReadyMarks(h.engine.nodeHost, shard))
}

func TestWokenReplicaCountsDeadlinesFromNow(t *testing.T) {
	fleettest.Run(t, testWokenReplicaCountsDeadlinesFromNow)
}

func testWokenReplicaCountsDeadlinesFromNow(t *testing.T) {
	f := newTestFleet(t, 2, 1)
	f.tune = func(c *Config) { c.ColdAbove = 1 }
	f.startAll()
	h := f.hosts[1]
	create := func(name string) uint64 {
		q, err := h.CreateQueue(within(t, patience), catalog.CreateQueue{
			OperationID: uint64(time.Now().UnixNano()), Name: name, Replicas: 2, Witnesses: 1,
		})
		require.NoError(t, err)
		return q.Shards[0]
	}
	eventually(t, "the engine ticks", func() bool { return requestClock(h.engine.nodeHost, catalog.ShardID) > 0 })
	create("first")
	eventually(t, "shards go cold", h.Cold().On)
	for i := range 5 { // An election takes a fraction of a tick.
		shard := create(fmt.Sprint("q", i))
		eventually(t, "the shard has a leader", func() bool {
			err := h.Cold().Wake(t.Context(), shard)
			leader, _ := h.engine.ownLeader(shard)
			return err == nil && leader != 0
		})
		require.NotZero(t, requestClock(h.engine.nodeHost, shard))
	}
}
