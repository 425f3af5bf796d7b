package store

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"
)

func noiseOf(size int) string {
	value := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(value)
	return string(value)
}

// requireNoSearch demands the store's own verdict. Pebble's comes after its search, and says "checksum mismatch".
func requireNoSearch(t *testing.T, err error) {
	t.Helper()
	require.True(t, IsDamaged(err), "%v", err)
	require.ErrorContains(t, err, "has a wrong checksum")
}

func (s *Store) damagedShards(t *testing.T) (ids []uint64) {
	s.ScrubDamaged(t.Context(), func(id uint64, _ error) { ids = append(ids, id) })
	return ids
}

func TestNoReadSearchesForAFlippedBit(t *testing.T) {
	for _, size := range []int{searchedBytes, blockBytes, 16 << 20} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			s, err := Open("state", Options{FS: vfs.NewMem(), MemTableBytes: 64 << 20})
			require.NoError(t, err)
			defer s.Close()
			h := shard(t, s, 1)
			put(t, h, "large", noiseOf(size))
			x := flushTable(t, s, 1)
			b := x.blocks[1][0]
			x.flip(t, b.Offset+b.Length/2)
			require.Empty(t, s.damagedShards(t), "nothing has met the damage")

			put(t, h, "large-too", "", "a", "")
			requireNoSearch(t, compactAll(s))
			require.Equal(t, []uint64{1}, s.damagedShards(t))
			_, _, err = h.Get([]byte("large"))
			requireNoSearch(t, err)
			snapshot := h.Snapshot()
			defer snapshot.Close()
			requireNoSearch(t, snapshot.Each(func(_, _ []byte) error { return nil }))
			r, err := s.openTable(&medium{}, x.info)
			require.NoError(t, err)
			defer r.Close()
			requireNoSearch(t, walkTable(r, nil, nil))
		})
	}
}

func TestOnlyTheOwnerOfADamagedBlockIsTold(t *testing.T) {
	x := shareTable(t, openRoomy(t, vfs.NewMem(), "state"), 10, 30, 10)
	x.flip(t, x.blocks[2][4].Offset)
	fillShard(t, shard(t, x.Store, 1), 1)
	requireNoSearch(t, compactAll(x.Store))
	require.Equal(t, []uint64{2}, x.damagedShards(t))
	require.True(t, shard(t, x.Store, 1).Suspect(), "the whole scrub is still due")
}

func TestAShortReadLeadsToItsShard(t *testing.T) {
	x := shareTable(t, openRoomy(t, vfs.Default, t.TempDir()), 20)
	h := shard(t, x.Store, 1)
	_, _, err := h.Get([]byte("00000000"))
	require.NoError(t, err)
	require.NoError(t, os.Truncate(x.tablePath(x.info), 9000))
	_, _, err = h.Get([]byte("00000019"))
	require.Error(t, err)
	require.Equal(t, []uint64{1}, x.damagedShards(t))
}

func TestAnIOErrorLeadsToItsShard(t *testing.T) {
	failing := &errorfs.Toggle{Injector: errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileReadAt && strings.HasSuffix(op.Path, ".sst") {
			return &os.PathError{Op: "read", Path: op.Path, Err: syscall.EIO}
		}
		return nil
	})}
	x := shareTable(t, openRoomy(t, errorfs.Wrap(vfs.NewMem(), failing), "state"), 20)
	h := shard(t, x.Store, 1)
	failing.On()
	began := time.Now()
	_, _, err := h.Get([]byte("00000019"))
	require.ErrorIs(t, err, syscall.EIO)
	require.GreaterOrEqual(t, time.Since(began), retryPause, "or a compaction of the table would spin")
	require.Equal(t, []uint64{1}, x.damagedShards(t))
	failing.Off()
	require.NoError(t, h.Scrub(nil), "the fault has passed")
}

// BenchmarkCheckedRead prints what the second checksum adds to the read of a full block from the system's cache.
func BenchmarkCheckedRead(b *testing.B) {
	x := shareTable(b, openRoomy(b, vfs.Default, b.TempDir()), 30)
	block := x.blocks[1][1]
	for name, fs := range map[string]vfs.FS{"plain": vfs.Default, "checked": checkedFS{vfs.Default, x.Store}} {
		b.Run(name, func(b *testing.B) {
			f, err := fs.Open(x.tablePath(x.info))
			require.NoError(b, err)
			defer f.Close()
			raw := make([]byte, blockEnd(block)-int64(block.Offset))
			for b.SetBytes(int64(len(raw))); b.Loop(); {
				if _, err := f.ReadAt(raw, int64(block.Offset)); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
