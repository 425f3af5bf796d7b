package store

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

// smallFS is a disk in memory that tells its free space, and remembers the least.
type smallFS struct {
	*vfs.MemFS
	size, leastFree atomic.Int64
}

func newSmallFS() *smallFS {
	fs := &smallFS{MemFS: vfs.NewCrashableMem()}
	fs.size.Store(1 << 40)
	return fs
}

func (fs *smallFS) tableBytes() (n int64) {
	names, _ := fs.List("state")
	for _, name := range names {
		if info, err := fs.Stat(fs.PathJoin("state", name)); err == nil && strings.HasSuffix(name, ".sst") {
			n += info.Size()
		}
	}
	return n
}

func (fs *smallFS) leave(free int64) {
	fs.size.Store(fs.tableBytes() + free)
	fs.leastFree.Store(free)
}

func (fs *smallFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	free := max(fs.size.Load()-fs.tableBytes(), 0)
	fs.leastFree.Store(min(fs.leastFree.Load(), free))
	return vfs.DiskUsage{AvailBytes: uint64(free), TotalBytes: uint64(fs.size.Load())}, nil
}

// swept is a store whose rounds the test makes itself.
type swept struct {
	*Store
	t       *testing.T
	fs      *smallFS
	sweeper *sweeper
}

func openSwept(t *testing.T, fs *smallFS) *swept {
	s, err := Open("state", Options{FS: fs, CacheBytes: 1 << 20, MemTableBytes: 16 << 20, KeepFreeBytes: 2 << 20})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	s.stop()
	s.sweeping.Wait()
	return &swept{s, t, fs, newSweeper(s)}
}

// fill gives each shard so many MiB of messages, a quarter in each flush.
func (s *swept) fill(mib int, ids ...uint64) {
	publishers := map[uint64]*publisher{}
	for range 4 {
		for _, id := range ids {
			if publishers[id] == nil {
				publishers[id] = newPublisher()
			}
			publishers[id].publish(s.t, shard(s.t, s.Store, id), mib<<10/4)
		}
		s.Sync()
	}
}

func (s *swept) write(id uint64, f func(*Batch)) {
	h := shard(s.t, s.Store, id)
	b := h.NewBatch()
	f(b)
	require.NoError(s.t, h.Commit(b))
}

func purge(b *Batch) {
	b.DeleteRange([]byte{MessageKind}, []byte{MessageKind + 1})
	b.Set([]byte{MessageKind - 1}, []byte("purged"))
}

// shrinksTo makes rounds until the tables have at most so many MiB.
func (s *swept) shrinksTo(mib int64, low bool) {
	s.t.Helper()
	for began := time.Now(); s.fs.tableBytes() > mib<<20; time.Sleep(5 * time.Millisecond) {
		s.sweeper.takenAt = time.Time{} // quiet
		require.NoError(s.t, s.sweeper.round(s.t.Context(), low))
		require.Less(s.t, time.Since(began), time.Minute, "%d KiB are left:\n%v", s.fs.tableBytes()>>10, s.Metrics())
	}
}

func countMessages(t *testing.T, r Reader) (n int) {
	it, err := r.NewIter([]byte{MessageKind}, []byte{MessageKind + 1})
	require.NoError(t, err)
	for ok := it.First(); ok; ok = it.Next() {
		n++
	}
	require.NoError(t, it.Close())
	return n
}

func TestRemovedKeysLeaveWithoutWrites(t *testing.T) {
	t.Parallel()
	each := func(keep func(address uint64) bool) func(*swept) {
		return func(s *swept) {
			s.write(1, func(b *Batch) {
				for a := uint64(1); a <= 24<<10; a++ {
					if !keep(a) {
						b.Delete(messageKey(a))
					}
				}
			})
		}
	}
	for name, c := range map[string]struct {
		remove func(*swept)
		left   int
	}{
		"a range":         {func(s *swept) { s.write(1, purge) }, 0},
		"single keys":     {each(func(uint64) bool { return false }), 0},
		"all but a few":   {each(func(a uint64) bool { return a%1024 == 0 }), 24},
		"the whole shard": {func(s *swept) { require.NoError(s.t, s.DeleteShard(1)) }, 0},
		"an incarnation": {func(s *swept) {
			stage, err := shard(s.t, s.Store, 1).Stage()
			require.NoError(s.t, err)
			require.NoError(s.t, stage.Adopt())
		}, 0},
	} {
		for _, when := range []string{"at once", "after a restart", "below L0"} {
			if testing.Short() && name != "a range" && when != "at once" {
				continue // -short has each way and each moment, but not each pair
			}
			t.Run(name+" "+when, func(t *testing.T) {
				t.Parallel()
				s := openSwept(t, newSmallFS())
				s.fill(24, 1)
				s.fill(4, 2)
				if when == "below L0" {
					require.NoError(t, s.db.Compact(t.Context(), []byte{0}, []byte{1}, false))
				}
				if c.remove(s); when == "after a restart" {
					require.NoError(t, s.Close())
					s = openSwept(t, s.fs)
				}
				if when == "below L0" {
					s.shrinksTo(5, true)
				} else {
					s.shrinksTo(4+worthBytes>>20, false)
					s.shrinksTo(5, true)
				}
				require.Equal(t, c.left, countMessages(t, shard(t, s.Store, 1)))
				require.Equal(t, 4<<10, countMessages(t, shard(t, s.Store, 2)))
			})
		}
	}
}

// TestSmallShardsLeaveTheirSharedTables: no table is without a live key, and no shard alone is worth a compaction.
func TestSmallShardsLeaveTheirSharedTables(t *testing.T) {
	s := openSwept(t, newSmallFS())
	var ids []uint64
	for id := range uint64(30) {
		ids = append(ids, id+1)
	}
	s.fill(1, ids...)
	for _, id := range ids[2:] {
		s.write(id, purge)
		require.NoError(t, s.sweeper.round(t.Context(), false))
	}
	s.shrinksTo(3+worthBytes>>20, false)
	s.shrinksTo(3, true)
}

// TestPurgeOnAFullDisk frees a queue beside a live queue that has no room to be written again.
func TestPurgeOnAFullDisk(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := openSwept(t, newSmallFS())
	s.fill(16, 1, 2, 3)
	s.fs.leave(1 << 20)
	s.write(2, purge)
	s.shrinksTo(33, true)
	require.Positive(t, s.fs.leastFree.Load())
}

// TestPurgeUnderAWideTable: one table with live keys spans all tables of the purged queue, and has no room to be
// written again.
func TestPurgeUnderAWideTable(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := openSwept(t, newSmallFS())
	s.fill(1, 1)
	p := newPublisher()
	p.publish(t, shard(t, s.Store, 2), 1<<10)
	require.NoError(t, s.db.Compact(t.Context(), []byte{0}, []byte{1}, false))
	p.publish(t, shard(t, s.Store, 2), 12<<10)
	s.Sync()
	require.Eventually(t, func() bool { return s.fs.tableBytes() < 15<<20 }, time.Minute, time.Millisecond,
		"the compaction's inputs are removed")
	s.fs.leave(512 << 10)
	s.write(2, purge)
	s.Sync()

	require.Eventually(t, func() bool {
		err := s.sweeper.round(t.Context(), true)
		return err == nil && s.fs.tableBytes() < 4<<20 // the wide table, and perhaps a copy of its live half
	}, time.Minute, time.Millisecond)
	require.Equal(t, 1<<10, countMessages(t, shard(t, s.Store, 1)))
	require.Zero(t, countMessages(t, shard(t, s.Store, 2)))
}

func TestCompactionLeavesRoom(t *testing.T) {
	s := openSwept(t, newSmallFS())
	s.fill(1, 1, 2, 3, 4, 5, 6, 7, 8)
	before := s.fs.tableBytes()
	s.fs.leave(5 << 20)
	require.ErrorIs(t, s.db.Compact(t.Context(), []byte{0}, []byte{1}, false), errNoRoom)
	require.GreaterOrEqual(t, s.fs.leastFree.Load(), int64(s.opts.KeepFreeBytes)-tableWriteBytes)
	require.Eventually(t, func() bool { return s.fs.tableBytes() == before }, time.Minute, time.Millisecond,
		"the failed compaction's tables are removed")
	s.fs.leave(20 << 20)
	require.NoError(t, s.db.Compact(t.Context(), []byte{0}, []byte{1}, false))
}

func TestSweepSparesABusyStore(t *testing.T) {
	s := openSwept(t, newSmallFS())
	s.fill(24, 1)
	s.write(1, func(b *Batch) {
		for a := uint64(1); a <= 24<<10; a++ {
			if a%1024 != 0 {
				b.Delete(messageKey(a))
			}
		}
	})
	flushes := s.flush.finished()
	s.sweeper.takenAt = time.Now().Add(time.Hour) // so the round counts all writes for one second
	require.NoError(t, s.sweeper.round(t.Context(), false))
	require.Equal(t, flushes, s.flush.finished())
	require.Greater(t, s.fs.tableBytes(), int64(24<<20))
	s.shrinksTo(8, false)
}

func TestSnapshotsKeepWhatIsSwept(t *testing.T) {
	t.Parallel()
	s := openSwept(t, newSmallFS())
	s.fill(8, 1)
	h := shard(t, s.Store, 1)
	put(t, h, "unflushed", "")
	short, long := h.ReadSnapshot(), h.Snapshot()
	s.write(1, purge)
	require.NoError(t, s.sweeper.drop(t.Context(), 0, spareEdgeTables))
	require.NoError(t, s.sweeper.round(t.Context(), true))
	require.Equal(t, 8<<10, countMessages(t, short))
	require.NoError(t, short.Close())
	require.NoError(t, s.sweeper.round(t.Context(), true))
	require.Equal(t, 8<<10, countMessages(t, long))
	require.NoError(t, long.Close())
	s.shrinksTo(1, true)
}

// TestDropIsNotDurableBeforeItsDeletion would otherwise find a meta record that counts messages which are gone.
func TestDropIsNotDurableBeforeItsDeletion(t *testing.T) {
	s := openSwept(t, newSmallFS())
	s.fill(8, 1)
	s.write(1, purge)
	prefix := shard(t, s.Store, 1).space.Load()
	lower, upper := prefix.bounds(messageKey(1), messageKey(8<<10+1))
	done, err := s.dropRun(t.Context(), pebble.KeyRange{Start: lower, End: upper})
	require.True(t, done)
	require.NoError(t, err)
	after := openSwept(t, &smallFS{MemFS: s.fs.CrashClone(vfs.CrashCloneCfg{})})
	meta, _, err := shard(t, after.Store, 1).Get([]byte{MessageKind - 1})
	require.NoError(t, err)
	require.Equal(t, "purged", string(meta))
}

// TestSweepKeepsWhatIsWrittenMeanwhile sets keys again in ranges that are being dropped.
func TestSweepKeepsWhatIsWrittenMeanwhile(t *testing.T) {
	s := openSwept(t, newSmallFS())
	h := shard(t, s.Store, 1)
	lower, upper := h.space.Load().bounds([]byte{MessageKind}, []byte{MessageKind + 1})
	var over atomic.Bool
	var drops sync.WaitGroup
	defer drops.Wait()
	defer over.Store(true)
	drops.Go(func() {
		for !over.Load() {
			if _, err := s.dropRun(t.Context(), pebble.KeyRange{Start: lower, End: upper}); err != nil {
				t.Error(err)
			}
		}
	})
	random := rand.New(rand.NewPCG(1, 2))
	for i := range 300 {
		key, value := messageKey(random.Uint64N(100)), fmt.Sprint(i)
		s.write(1, func(b *Batch) { b.Set(key, []byte(value)) })
		s.Sync()
		got, _, err := h.Get(key)
		require.NoError(t, err)
		require.Equal(t, value, string(got))
		s.write(1, purge)
		s.Sync()
	}
}

func TestStoreSweepsByItself(t *testing.T) {
	t.Parallel()
	fs := newSmallFS()
	s, err := Open("state", Options{FS: fs, DiskIsLow: func() bool { return true }})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close()) }()
	newPublisher().publish(t, shard(t, s, 1), 4<<10)
	s.Sync()
	require.NoError(t, s.DeleteShard(1))
	require.Eventually(t, func() bool { return fs.tableBytes() < 1<<20 }, time.Minute, 10*time.Millisecond)
}

func TestBusyStoreForgetsDeletedShards(t *testing.T) {
	s := openSwept(t, newSmallFS())
	for id := range uint64(20) {
		put(t, shard(t, s.Store, id+1), "k", "v")
	}
	s.Sync()
	for id := range uint64(18) {
		require.NoError(t, s.DeleteShard(id+2))
	}
	newPublisher().publish(t, shard(t, s.Store, 1), 4<<10)
	s.sweeper.takenAt = time.Now().Add(time.Hour)
	require.NoError(t, s.sweeper.round(t.Context(), false))
	require.Empty(t, s.sweeper.toThin)
}

// skipIfShort leaves a large purge out of the run under the race detector, which uses -short. The smaller tests of this
// file run the same goroutines there.
func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("a large input, which is slow under the race detector")
	}
}
