package store

import (
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

func TestLargeValueIsNotLoadedForAnotherShard(t *testing.T) {
	large := strings.Repeat("x", 100<<10) // Both shards fit the first memtable, and so one table.
	requireNotLoaded(t, "small", "a", "meta", "b", large)
	requireNotLoaded(t, "", "a", "", "b", large)
}

func requireNotLoaded(t *testing.T, quietValue string, loudPairs ...string) {
	s, err := Open("db", Options{FS: vfs.NewMem()})
	require.NoError(t, err)
	defer s.Close()
	quiet, loud := shard(t, s, 2), shard(t, s, 3)
	put(t, quiet, "z", quietValue)
	put(t, loud, loudPairs...)
	s.Sync()
	it, err := quiet.NewIter([]byte("a"), []byte("zz"))
	require.NoError(t, err)
	defer it.Close()
	require.True(t, it.First())
	require.False(t, it.Next())
	loaded := it.it.Stats().InternalStats.BlockBytes
	require.Positive(t, loaded)
	require.Less(t, loaded, uint64(1<<10))
}

func TestMemTablesLeaveRoomInTheCache(t *testing.T) {
	s, err := Open("db", Options{FS: vfs.NewMem(), CacheBytes: 1 << 20, MemTableBytes: 1 << 20})
	require.NoError(t, err)
	defer s.Close()
	h := shard(t, s, 2)
	for range 30 { // Memtables double as they fill, up to their full size.
		put(t, h, "a", strings.Repeat("x", 100<<10))
	}
	put(t, h, "a", "small", "b", "small")
	s.Sync()
	require.NoError(t, s.db.Compact(t.Context(), []byte{0}, []byte{0xff}, false))
	dump(t, h)
	it, err := h.NewIter([]byte("a"), []byte("z"))
	require.NoError(t, err)
	defer it.Close()
	require.True(t, it.First())
	stats := it.it.Stats().InternalStats
	require.Positive(t, stats.BlockBytes)
	require.Equal(t, stats.BlockBytes, stats.BlockBytesInCache)
}

func TestBlocksAreFilled(t *testing.T) {
	x := shareTable(t, openRoomy(t, vfs.NewMem(), "db"), 12)
	require.Len(t, x.blocks[1], 4)
	for _, b := range x.blocks[1] {
		require.Greater(t, b.Length, uint64(blockBytes/2))
		require.LessOrEqual(t, blockEnd(b)-int64(b.Offset), int64(maxRestoredBytes))
	}
}

// A memtable is full before it holds MemTableBytes of batches. Pebble's flush of the full memtable and the flush for
// MaxUnflushedBytes once overlapped, and the third memtable emptied the cache in every round.
func TestCacheOutlastsFlushes(t *testing.T) {
	s, p := openGrown(t, vfs.NewMem(), "db", 4<<20), newPublisher()
	quiet, busy := shard(t, s, 2), shard(t, s, 3)
	p.publish(t, quiet, 100)
	s.Sync()
	dump(t, quiet)
	before, asked := s.Metrics(), s.flush.finished()
	for range 400 {
		p.publish(t, busy, 40)
		s.flush.waitIdle()
	}
	after := s.Metrics()
	require.GreaterOrEqual(t, after.Flush.Count-before.Flush.Count, int64(4))
	require.EqualValues(t, s.flush.finished()-asked, after.Flush.Count-before.Flush.Count, "no flush is Pebble's own")
	require.LessOrEqual(t, after.MemTable.Size+after.MemTable.ZombieSize, uint64(2*4<<20))
	dump(t, quiet)
	it, err := quiet.NewIter(nil, nil)
	require.NoError(t, err)
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
	}
	stats := it.it.Stats().InternalStats
	require.Greater(t, stats.BlockBytes, uint64(100<<10))
	require.Equal(t, stats.BlockBytes, stats.BlockBytesInCache)
}
