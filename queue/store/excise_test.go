package store

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

// Shard 2 of three is damaged, deleted and filled again, as a rebuild does.
func TestDeletingADamagedShard(t *testing.T) {
	first := func(x *sharedTable) uint64 { return x.blocks[2][0].Offset }
	inner := func(x *sharedTable) uint64 { return x.blocks[2][4].Offset }
	last := func(x *sharedTable) uint64 { return x.blocks[3][0].Offset }
	index := func(x *sharedTable) uint64 { return x.layout.Index[0].Offset }
	properties := func(x *sharedTable) uint64 { return x.layout.Properties.Offset }
	for name, c := range map[string]struct {
		place func(*sharedTable) uint64
		bits  uint64
		stays bool
	}{
		"many bits inside":            {inner, 50, false},
		"a bit of the first block":    {first, 1, false},
		"a bit of the last block":     {last, 1, false},
		"a bit of the index":          {index, 1, false},
		"a bit of the properties":     {properties, 1, false},
		"two bits of the first block": {first, 2, true},
		"two bits of the last block":  {last, 2, true},
		"two bits of the index":       {index, 2, true},
	} {
		t.Run(name, func(t *testing.T) {
			fs := vfs.NewCrashableMem()
			x := shareTable(t, openRoomy(t, fs, "state"), 10, 30, 10)
			want := dump(t, shard(t, x.Store, 1))
			flip := func() {
				for i := range c.bits {
					x.flip(t, c.place(x)+7+i)
				}
			}
			require.NoError(t, x.Close())
			flip()
			var told atomic.Bool
			s, err := Open("state", Options{FS: fs, OnBackgroundError: func(err error) {
				told.CompareAndSwap(false, strings.Contains(err.Error(), "move state away"))
			}})
			require.NoError(t, err)
			defer s.Close()
			h, err := s.Shard(2)
			if err == nil {
				put(t, h, "not", "flushed")
				defer h.Snapshot().Close()
				err = h.Scrub(nil)
			}
			require.True(t, IsDamaged(err), "%v", err)

			require.NoError(t, s.DeleteShard(2))
			require.Equal(t, c.stays, told.Load())
			fillShard(t, shard(t, s, 2), 10)
			s.Sync()
			require.NoError(t, shard(t, s, 2).Scrub(nil), "the new replica has no keys in the table")
			if c.stays {
				flip() // back, to see that the neighbours have lost nothing
			}
			after := openRoomy(t, fs.CrashClone(vfs.CrashCloneCfg{}), "state")
			for range 2 {
				for id := range uint64(3) {
					require.True(t, want == dump(t, shard(t, after, id+1)), "shard %d", id+1)
					require.NoError(t, shard(t, after, id+1).Scrub(nil))
				}
				require.NoError(t, compactAll(after))
			}
		})
	}
}

func TestFailedCompactionMakesSuspects(t *testing.T) {
	x := shareTable(t, openRoomy(t, vfs.NewMem(), "state"), 10, 30)
	sound, damaged, elsewhere := shard(t, x.Store, 1), shard(t, x.Store, 2), shard(t, x.Store, 3)
	x.flip(t, x.blocks[2][4].Offset)
	require.False(t, damaged.Suspect())
	fillShard(t, damaged, 1)
	require.True(t, IsDamaged(compactAll(x.Store)))
	require.True(t, sound.Suspect() && damaged.Suspect())
	require.False(t, elsewhere.Suspect())
	require.Equal(t, []uint64{2}, x.blamed(t))
	require.False(t, sound.Suspect() || damaged.Suspect())
}

func TestFlippedBit(t *testing.T) {
	raw := []byte("a block and its trailer\x00....")
	sum, _ := checksums(raw)
	copy(raw[len(raw)-4:], []byte{byte(sum), byte(sum >> 8), byte(sum >> 16), byte(sum >> 24)})
	flip := func(bit int) { raw[bit/8] ^= 1 << (bit % 8) }
	for a := range 8 * len(raw) {
		flip(a)
		got, ok := flippedBit(raw)
		require.True(t, ok)
		require.Equal(t, a, got)
		for b := range a + 1 { // b = a gives the sound block
			flip(b)
			_, ok := flippedBit(raw)
			require.False(t, ok, "bits %d and %d", a, b)
			flip(b)
		}
		flip(a)
	}
}
