package store

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
)

// countingFS counts the reads of tables, and fails them while broken is set. A retry without a pause would keep a fake
// clock from moving, so each read beyond a bound takes a second.
type countingFS struct {
	vfs.FS
	reads  atomic.Int64
	broken atomic.Bool
}

const spinReads = 2000

func newCountingFS() *countingFS {
	fs := &countingFS{}
	fs.FS = errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind != errorfs.OpFileReadAt || !strings.HasSuffix(op.Path, ".sst") {
			return nil
		}
		if fs.reads.Add(1) > spinReads {
			<-time.After(time.Second)
		}
		if fs.broken.Load() {
			return errors.New("injected")
		}
		return nil
	}))
	return fs
}

func TestStatisticsOfADamagedTableAreRetriedWithPauses(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		fs := newCountingFS()
		x := shareTable(t, openRoomy(t, fs, "state"), 10)
		require.NoError(t, x.Close())
		x.flip(t, x.layout.Properties.Offset+10)
		fs.reads.Store(0)

		s := openRoomy(t, fs, "state")
		<-time.After(time.Minute)
		require.Greater(t, fs.reads.Load(), int64(50), "the retries go on")
		require.Less(t, fs.reads.Load(), int64(500))

		began := time.Now()
		put(t, shard(t, s, 9), "a", "1")
		require.NoError(t, s.Close())
		require.Zero(t, time.Since(began), "a pause holds up neither a write, nor a flush, nor Close")
	})
}

func TestFailedCompactionsAreRetriedWithPauses(t *testing.T) {
	for name, fault := range map[string]func(*testing.T, *countingFS, *sharedTable) (undo func()){
		"damage in the first block": func(t *testing.T, _ *countingFS, x *sharedTable) func() {
			x.flip(t, 3)
			return func() { x.flip(t, 3) }
		},
		"another error": func(_ *testing.T, fs *countingFS, _ *sharedTable) func() {
			fs.broken.Store(true)
			return func() { fs.broken.Store(false) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				fs := newCountingFS()
				s := openRoomy(t, fs, "state")
				h := shard(t, s, 1)
				put(t, h, "a", "1", "z", "1")
				x := flushTable(t, s, 1)
				synctest.Wait()
				undo := fault(t, fs, x)
				began := time.Now()
				for range 12 {
					put(t, h, "a", "2", "z", "2")
					s.Sync()
				}
				require.Zero(t, time.Since(began), "a pause holds up neither writes nor flushes")

				<-time.After(time.Minute)
				failed := s.db.Metrics().Compact.FailedCount
				require.Greater(t, failed, int64(10), "the retries go on")
				require.Less(t, failed, int64(20))

				undo()
				<-time.After(2 * maxCompactionPause)
				require.Less(t, s.db.Metrics().Levels[0].TablesCount, int64(6), "compactions resume by themselves")
			})
		})
	}
}

// waitingDB has one compaction that waits for its permit.
type waitingDB struct{ started bool }

func (*waitingDB) GetAllowedWithoutPermission() int { return 1 }

func (d *waitingDB) GetWaitingCompaction() (bool, pebble.WaitingCompaction) {
	return !d.started, pebble.WaitingCompaction{}
}

func (d *waitingDB) Schedule(pebble.CompactionGrantHandle) bool {
	d.started = true
	return true
}

func TestNoCompactionStartsBeforeTheStoreIsOpen(t *testing.T) {
	b, db := newCompactionBackoff(), &waitingDB{}
	b.Register(1, db)
	permitted, _ := b.TrySchedule()
	require.False(t, permitted)
	b.resume()
	require.True(t, db.started)
}
