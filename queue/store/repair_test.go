package store

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

// flipUnseen changes five bytes by the polynomial of CRC-32C, so that the block keeps its checksum.
func (x *sharedTable) flipUnseen(t *testing.T, offset uint64) {
	f, err := x.opts.FS.OpenReadWrite(x.tablePath(x.info), vfs.WriteCategoryUnspecified)
	require.NoError(t, err)
	b := make([]byte, 5)
	_, err = f.ReadAt(b, int64(offset))
	require.NoError(t, err)
	for i, change := range []byte{0xf1, 0x76, 0xec, 0x05, 0x01} {
		b[i] ^= change
	}
	_, err = f.WriteAt(b, int64(offset))
	require.NoError(t, errors.Join(err, f.Close()))
}

// guardedTable has shards 1 to 5, of which 2 to 4 share a block.
func guardedTable(t *testing.T, guard func(x *sharedTable, inBlock []uint64, repair func() error) error) *sharedTable {
	var x *sharedTable
	s, err := Open("state", Options{FS: vfs.NewMem(), MemTableBytes: 16 << 20,
		GuardRepair: func(inBlock func(uint64) bool, repair func() error) error {
			var ids []uint64
			for id := uint64(1); id <= 6; id++ {
				if inBlock(id) {
					ids = append(ids, id)
				}
			}
			return guard(x, ids, repair)
		}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	x = shareTable(t, s, 6, 4, 1, 7, 3)
	return x
}

func TestFalseRepairIsAnnouncedAndNotHiddenByTheCache(t *testing.T) {
	var told []uint64
	x := guardedTable(t, func(x *sharedTable, inBlock []uint64, repair func() error) error {
		told = inBlock
		require.True(t, IsDamaged(shard(t, x.Store, 2).Scrub(nil)), "nothing is written yet")
		return repair()
	})
	neighbour, shared := shard(t, x.Store, 2), x.blocks[3][0]
	before := dump(t, neighbour)
	x.flipUnseen(t, shared.Offset+1000)
	x.flip(t, shared.Offset+2000)
	require.Equal(t, []uint64{2, 3, 4}, x.blamed(t))
	require.True(t, before == dump(t, neighbour), "the cache has the sound block")

	require.NoError(t, x.DeleteShard(3))
	require.Equal(t, []uint64{2, 3, 4}, told)
	require.NoError(t, neighbour.Scrub(nil), "no checksum shows the wrong bytes")
	require.False(t, before == dump(t, neighbour), "a comparison must see the wrong bytes")
}

func TestRepairOfAnIndexConcernsTheWholeTable(t *testing.T) {
	var told []uint64
	x := guardedTable(t, func(_ *sharedTable, inBlock []uint64, repair func() error) error {
		told = inBlock
		return repair()
	})
	x.flip(t, x.layout.Index[0].Offset+7)
	require.NotEmpty(t, x.blamed(t))
	require.NoError(t, x.DeleteShard(3))
	require.Equal(t, []uint64{1, 2, 3, 4, 5}, told)
}

func TestRefusedRepairWritesNothing(t *testing.T) {
	x := guardedTable(t, func(*sharedTable, []uint64, func() error) error { return errors.New("no room for a mark") })
	x.flip(t, x.blocks[3][0].Offset+2000)
	require.Equal(t, []uint64{2, 3, 4}, x.blamed(t))
	require.NoError(t, x.DeleteShard(3))
	require.True(t, IsDamaged(shard(t, x.Store, 2).Scrub(nil)))
}
