package store

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

// openRoomy opens a store whose memtable takes a test's data, so that a Sync makes one table.
func openRoomy(t testing.TB, fs vfs.FS, dir string) *Store {
	s, err := Open(dir, Options{FS: fs, MemTableBytes: 16 << 20})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	return s
}

// fillShard writes n values that do not compress. Three of them fill a block.
func fillShard(t testing.TB, h *Shard, n int) {
	noise, value := rand.NewChaCha8([32]byte{}), make([]byte, blockBytes/4-20)
	for i := range n {
		_, _ = noise.Read(value)
		put(t, h, fmt.Sprintf("%08d", i), string(value))
	}
}

// sharedTable is a table that holds shards 1, 2, ….
type sharedTable struct {
	*Store
	info   pebble.SSTableInfo
	layout *sstable.Layout
	blocks map[uint64][]block.Handle // by shard
}

func shareTable(t testing.TB, s *Store, values ...int) *sharedTable {
	for i, n := range values {
		fillShard(t, shard(t, s, uint64(i+1)), n)
	}
	return flushTable(t, s, len(values))
}

// flushTable flushes shards 1 to n into one table.
func flushTable(t testing.TB, s *Store, n int) *sharedTable {
	s.Sync()
	tables, err := s.tables(shardEnd(0), shardEnd(1<<32))
	require.NoError(t, err)
	require.Len(t, tables, 1)
	x := &sharedTable{Store: s, info: tables[0], blocks: map[uint64][]block.Handle{}}
	r, err := s.openTable(&medium{}, x.info)
	require.NoError(t, err)
	defer r.Close()
	x.layout, err = r.Layout()
	require.NoError(t, err)
	for i := range uint64(n) {
		sp := newSpace(i+1, 1)
		x.blocks[i+1], err = dataBlocks(r, x.layout, sp.prefix, sp.end)
		require.NoError(t, err)
	}
	return x
}

func (x *sharedTable) flip(t testing.TB, offset uint64) {
	f, err := x.opts.FS.OpenReadWrite(x.tablePath(x.info), vfs.WriteCategoryUnspecified)
	require.NoError(t, err)
	var b [1]byte
	_, err = f.ReadAt(b[:], int64(offset))
	require.NoError(t, err)
	b[0] ^= 4
	_, err = f.WriteAt(b[:], int64(offset))
	require.NoError(t, errors.Join(err, f.Sync(), f.Close()))
}

func (x *sharedTable) blamed(t testing.TB) (ids []uint64) {
	for i := range uint64(len(x.blocks)) {
		if err := shard(t, x.Store, i+1).Scrub(nil); err != nil {
			require.True(t, IsDamaged(err), "%v", err)
			require.ErrorContains(t, err, x.tablePath(x.info))
			ids = append(ids, i+1)
		}
	}
	return ids
}

func compactAll(s *Store) error {
	return s.db.Compact(context.Background(), []byte{0}, []byte{0xff}, false)
}

func TestScrubBlamesTheOwnersOfABlock(t *testing.T) {
	// Three values fill a block: shard 1 ends with a block, and shards 2 to 4 share a block.
	x := shareTable(t, openRoomy(t, vfs.Default, t.TempDir()), 6, 4, 1, 4)
	before := dump(t, shard(t, x.Store, 1))
	require.Empty(t, x.blamed(t))
	owners := [][]uint64{{1}, {1}, {2}, {2, 3, 4}, {4}}
	require.Len(t, x.layout.Data, len(owners))
	for i, b := range x.layout.Data {
		x.flip(t, b.Offset+9)
		require.Equal(t, before, dump(t, shard(t, x.Store, 1)), "the block cache hides the damage")
		require.Equal(t, owners[i], x.blamed(t), "block %d", i)
		x.flip(t, b.Offset+9)
	}
}

func TestScrubFindsAFlipInEveryByte(t *testing.T) {
	if testing.Short() {
		t.Skip("one goroutine and many cases: nothing for the race detector")
	}
	t.Parallel()
	s := openRoomy(t, vfs.NewMem(), "state")
	b := shard(t, s, 1).NewBatch()
	b.DeleteRange([]byte("a"), []byte("b"))
	require.NoError(t, shard(t, s, 1).Commit(b))
	x := shareTable(t, s, 1)
	for offset := range x.info.Size {
		x.flip(t, offset)
		require.Len(t, x.blamed(t), 1, "offset %d of %+v", offset, x.layout)
		x.flip(t, offset)
	}
}

func TestScrubOfTinyShardsInOneTable(t *testing.T) {
	s, noise, value := openRoomy(t, vfs.NewMem(), "state"), rand.NewChaCha8([32]byte{}), make([]byte, 4<<10)
	for id := range uint64(900) {
		_, _ = noise.Read(value)
		put(t, shard(t, s, id+1), "a", string(value[:2<<10]), "b", string(value[2<<10:]))
	}
	x := flushTable(t, s, 900)
	read := 0
	require.NoError(t, shard(t, x.Store, 500).Scrub(func(n int) error { read += n; return nil }))
	require.Greater(t, read, 3000)
	require.Less(t, read, int(x.info.Size/25))
}

func TestScrubOfATableWhoseIndexHasParts(t *testing.T) {
	s, key := openRoomy(t, vfs.NewMem(), "state"), strings.Repeat("k", 4<<10) // Long keys make a long index.
	value := strings.Repeat("v", blockBytes/2)
	for id := range uint64(40) {
		put(t, shard(t, s, id+1), key+"a", value, key+"b", value)
	}
	x := flushTable(t, s, 40)
	require.Greater(t, len(x.layout.Index), 2)
	x.flip(t, x.layout.Index[0].Offset)
	require.True(t, IsDamaged(shard(t, x.Store, 1).Scrub(nil)))
	require.NoError(t, shard(t, x.Store, 40).Scrub(nil), "another part of the index has its keys")
}

func TestScrubOfAShortOrMissingTable(t *testing.T) {
	x := shareTable(t, openRoomy(t, vfs.Default, t.TempDir()), 20)
	for _, size := range []int64{9000, 0} {
		require.NoError(t, os.Truncate(x.tablePath(x.info), size))
		require.Len(t, x.blamed(t), 1)
	}
	require.NoError(t, os.Remove(x.tablePath(x.info)))
	require.Len(t, x.blamed(t), 1)
}

func TestScrubOutlivesItsTables(t *testing.T) {
	s := openRoomy(t, vfs.NewMem(), "state")
	h := shard(t, s, 1)
	for range 3 {
		fillShard(t, h, 20)
		s.Sync()
	}
	require.NoError(t, h.Scrub(func(int) error {
		defer s.db.TestOnlyWaitForCleaning()
		return compactAll(s)
	}))
	require.Equal(t, context.Canceled, h.Scrub(func(int) error { return context.Canceled }))
	require.NoError(t, h.Scrub(func(int) error { return s.Close() }))
	require.ErrorIs(t, h.Scrub(nil), ErrSuperseded)
}
