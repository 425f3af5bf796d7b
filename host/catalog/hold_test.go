package catalog

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/code"
)

var goldenHold = Hold{ID: 3, Tenant: "t", Queues: []string{"a", "z"}, Since: 5, Renewed: 7}

func goldenHolds(v *View) *View {
	d := v.d.fork()
	d.level, d.holds = LevelKeep, map[uint64]Hold{3: goldenHold}
	return &View{d: d}
}

func TestLifeOfAHold(t *testing.T) {
	s := withLabels(t)
	put := func(id, since uint64, want code.Code, queues ...string) uint64 {
		t.Helper()
		return apply(t, s, &PutHold{Hold{ID: id, Tenant: "t", Since: since, Queues: queues}}, want).Version
	}
	held := func() (names string) {
		v, err := DecodeView(EncodeView(s.Seal()))
		require.NoError(t, err)
		for _, q := range []QueueKey{{"t", "a"}, {"t", "z"}, {"other", "a"}} {
			if v.Held(q) {
				names += q.Name
			}
		}
		return names
	}
	put(1, 0, code.InvalidArgument) // below the level
	apply(t, s, &RaiseLevel{LevelKeep}, code.OK)
	put(1, 0, code.InvalidArgument, "no name")
	since := put(1, 0, code.OK)
	require.Equal(t, "az", held())
	renewed := put(1, since, code.OK, "z")
	apply(t, s, &EndHold{ID: 1, Renewed: since}, code.OK)
	require.Equal(t, "z", held(), "the renewal came first")

	put(2, 0, code.OK, "a")
	apply(t, s, &EndHold{ID: 1, Renewed: renewed}, code.OK)
	put(1, since, code.MutationFenced)
	require.Equal(t, "a", held())
	put(1, 0, code.OK) // A late copy of the first call must not hide the gap.
	put(1, since, code.MutationFenced)

	for id := range uint64(MaxHolds) {
		put(id+1, 0, code.OK)
	}
	put(MaxHolds+1, 0, code.Backpressure)
}
