package host

import (
	"slices"
	"testing"

	"github.com/lni/dragonboat/v4"
	"github.com/stretchr/testify/require"
)

func TestStoppedReplicaHoldsNoRequests(t *testing.T) {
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
