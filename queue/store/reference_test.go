package store_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/internal/fakelog"
	"github.com/tierq/tierq/queue/store"
)

// referring is a store whose shard 1 has one message for each entry, at the address of the entry's index.
type referring struct {
	*testing.T
	*store.Store
	fs    *vfs.MemFS
	log   *fakelog.Log
	shard *store.Shard
}

func newReferring(t *testing.T) *referring {
	return openReferring(t, vfs.NewCrashableMem(), new(fakelog.Log))
}

func openReferring(t *testing.T, fs *vfs.MemFS, log *fakelog.Log) *referring {
	s, err := store.Open("state", store.Options{FS: fs, MemTableBytes: 4 << 20, MaxUnflushedBytes: 4 << 20})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	h, err := s.Shard(1)
	require.NoError(t, err)
	s.AttachLog(log)
	return &referring{t, s, fs, log, h}
}

func keyAt(address uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{store.MessageKind}, address)
}

func bodyAt(address uint64) []byte { return bytes.Repeat(fmt.Appendf(nil, "%8d", address), 1<<10) }

func wholeAt(address uint64) []byte {
	v := append([]byte("head"), bodyAt(address)...)
	return binary.BigEndian.AppendUint32(v, crc32.Checksum(v, crc32.MakeTable(crc32.Castagnoli)))
}

// begin returns the open batch of one entry, and whether it has a reference.
func (r *referring) begin(index uint64) (*store.Batch, bool) {
	r.log.Append(1, index, append([]byte("command"), bodyAt(index)...))
	b := r.shard.NewIndexedBatch()
	ref := store.Reference{Replica: 1, Index: index, Offset: len("command"), Body: bodyAt(index)}
	refers := b.SetReference(keyAt(index), []byte("head"), ref)
	if !refers {
		b.Set(keyAt(index), wholeAt(index))
	}
	return b, refers
}

func (r *referring) publish(first, last uint64) {
	for index := first; index <= last; index++ {
		b, _ := r.begin(index)
		require.NoError(r, r.shard.Commit(b))
	}
}

func (r *referring) remove(first, last uint64) {
	b := r.shard.NewBatch()
	b.DeleteRange(keyAt(first), keyAt(last+1))
	require.NoError(r, r.shard.Commit(b))
}

func (r *referring) spill(upTo uint64) {
	for more := true; more; {
		var err error
		_, more, err = r.shard.Spill(upTo)
		require.NoError(r, err)
	}
}

// free spills, flushes and releases, and returns the entries that are still retained.
func (r *referring) free(upTo uint64) []uint64 {
	r.spill(upTo)
	r.Sync()
	require.False(r, r.ReleaseEntries())
	return r.log.Retained(1)
}

func (r *referring) requireWhole(from store.Reader, first, last uint64) {
	r.Helper()
	it, err := from.NewIter(keyAt(0), nil)
	require.NoError(r, err)
	defer it.Close()
	ok := it.First()
	for address := first; address <= last; address, ok = address+1, it.Next() {
		require.True(r, ok)
		value, err := it.Value()
		require.NoError(r, err)
		require.Equal(r, wholeAt(address), value)
		head, wholeBytes, err := it.Head()
		require.NoError(r, err)
		require.True(r, bytes.HasPrefix(value, head) && wholeBytes == len(value))
		got, _, err := from.Get(keyAt(address))
		require.NoError(r, err)
		require.Equal(r, value, got)
	}
	require.False(r, ok)
}

func TestEveryReaderGetsWholeValues(t *testing.T) {
	r := newReferring(t)
	r.publish(1, 2)
	r.log.Refuse(true)
	r.publish(3, 3)
	r.log.Refuse(false)
	b, refers := r.begin(4)
	require.True(t, refers)
	r.requireWhole(b, 1, 4)
	require.NoError(t, r.shard.Commit(b))
	for _, snapshot := range []*store.Snapshot{r.shard.Snapshot(), r.shard.ReadSnapshot()} {
		r.requireWhole(snapshot, 1, 4)
		require.NoError(t, snapshot.Close())
	}
	_, err := store.ViewHead(r.shard, keyAt(1), func(head []byte) error {
		require.Equal(t, "head", string(head))
		return nil
	})
	require.NoError(t, err)
	require.Empty(t, r.free(math.MaxUint64))
	r.requireWhole(r.shard, 1, 4)
}

func TestEntriesAreReleasedOnlyOnceTheSpillIsDurable(t *testing.T) {
	r := newReferring(t)
	r.publish(1, 5)
	r.Sync()
	r.remove(1, 1)
	r.spill(3)
	require.True(t, r.ReleaseEntries())
	require.Equal(t, []uint64{1, 2, 3, 4, 5}, r.log.Retained(1))

	crashed := openReferring(t, r.fs.CrashClone(vfs.CrashCloneCfg{}), r.log)
	crashed.requireWhole(crashed.shard, 1, 5)
	require.Equal(t, []uint64{4, 5}, crashed.free(3))
	again := openReferring(t, crashed.fs.CrashClone(vfs.CrashCloneCfg{}), r.log)
	again.requireWhole(again.shard, 1, 5)
	require.Equal(t, []uint64{4, 5}, r.log.Retained(1))
}

func TestReadersHoldOnlyTheirOwnEntries(t *testing.T) {
	r := newReferring(t)
	r.publish(1, 2)
	backup := r.shard.Snapshot()
	r.remove(1, 2)
	require.Equal(t, []uint64{1, 2}, r.free(0))
	r.publish(3, 4)
	it, err := r.shard.NewIter(keyAt(0), nil)
	require.NoError(t, err)
	require.Equal(t, []uint64{1, 2, 3, 4}, r.free(4))
	r.publish(5, 7)
	require.Equal(t, []uint64{1, 2, 3, 4, 7}, r.free(6))

	require.NoError(t, r.DeleteShard(1))
	r.requireWhole(backup, 1, 2)
	require.NoError(t, backup.Close())
	require.Equal(t, []uint64{3, 4}, r.free(0))
	require.True(t, it.First())
	value, err := it.Value()
	require.NoError(t, err)
	require.Equal(t, wholeAt(3), value)
	require.NoError(t, it.Close())
	require.Empty(t, r.free(0))
}

func TestOpenBatchHoldsItsEntry(t *testing.T) {
	r := newReferring(t)
	r.publish(1, 1)
	b, _ := r.begin(2)
	require.Equal(t, []uint64{2}, r.free(1))
	r.ReleaseUnreferenced(1, 1)
	require.NoError(t, r.shard.Commit(b))
	b, _ = r.begin(3)
	require.NoError(t, b.Close())
	require.Equal(t, []uint64{2}, r.log.Retained(1))
	r.requireWhole(r.shard, 1, 2)
}

func TestInstallEndsTheReferencesOfTheOldState(t *testing.T) {
	r := newReferring(t)
	r.publish(1, 3)
	old := r.shard.Snapshot()
	in, err := r.shard.BeginInstall()
	require.NoError(t, err)
	require.NoError(t, in.Set(keyAt(3), wholeAt(3)))
	require.NoError(t, in.Finish())
	r.publish(4, 4)
	require.Equal(t, []uint64{1, 2, 3}, r.free(0))
	r.requireWhole(old, 1, 3)

	r.log.Change(1, 2, nil)
	_, _, err = old.Get(keyAt(2))
	require.ErrorIs(t, err, store.ErrSuperseded)
	require.False(t, store.IsDamaged(err), "the damage is not that of the new state")
	require.NoError(t, r.shard.Scrub(nil))
	require.NoError(t, old.Close())
	r.publish(5, 5)
	require.Equal(t, []uint64{5}, r.free(0))
	r.requireWhole(r.shard, 3, 5)
}

func TestWrongOrMissingBodyIsDamage(t *testing.T) {
	r := newReferring(t)
	r.publish(1, 4)
	r.log.Change(1, 1, append([]byte("command"), bodyAt(9)...))
	r.log.Change(1, 2, []byte("short"))
	r.log.Change(1, 3, nil)
	for address := uint64(1); address <= 4; address++ {
		_, _, err := r.shard.Get(keyAt(address))
		require.Equal(t, address < 4, store.IsDamaged(err), err)
	}
	require.True(t, store.IsDamaged(r.shard.Scrub(nil)))
	_, _, err := r.shard.Spill(4)
	require.True(t, store.IsDamaged(err))
	require.Len(t, r.free(0), 4)
}

func TestReferencedBytesCountTowardsAFlush(t *testing.T) {
	r := newReferring(t)
	before := r.FlushRounds()
	r.publish(1, 600)
	require.Eventually(t, func() bool { return r.FlushRounds() > before }, time.Minute, time.Millisecond)
}

// A spill brings no deleted message back, and takes no body from under a reader.
func TestSpillBesideWriterAndReader(t *testing.T) {
	const last = 600
	r := newReferring(t)
	var done atomic.Bool
	var others sync.WaitGroup
	others.Go(func() {
		for round := uint64(0); !done.Load(); round++ {
			entries, _ := r.shard.References()
			_, _, err := r.shard.Spill(entries.First + round%7)
			assert.NoError(t, err)
			if r.ReleaseEntries() && round%4 == 0 {
				r.Sync()
			}
		}
	})
	others.Go(func() {
		for !done.Load() {
			snapshot := r.shard.ReadSnapshot()
			assert.NoError(t, snapshot.Each(func(key, value []byte) error {
				assert.Equal(t, wholeAt(binary.BigEndian.Uint64(key[1:])), value)
				return nil
			}))
			assert.NoError(t, snapshot.Close())
		}
	})
	for index := uint64(1); index <= last; index++ {
		if r.publish(index, index); index > 5 {
			r.remove(index-5, index-5)
		}
	}
	done.Store(true)
	others.Wait()
	require.Empty(t, r.free(last))
	r.requireWhole(r.shard, last-4, last)
}
