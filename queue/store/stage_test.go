package store

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"
)

func stage(t testing.TB, h *Shard, pairs ...string) *Stage {
	t.Helper()
	g, err := h.Stage()
	require.NoError(t, err)
	b := g.NewBatch()
	for i := 0; i < len(pairs); i += 2 {
		b.Set([]byte(pairs[i]), []byte(pairs[i+1]))
	}
	require.NoError(t, g.Commit(b))
	return g
}

// The power goes before each operation on the file system, with none, a part, or all of the unsynced data kept.
func TestPowerLossLeavesStateAndMarkTogether(t *testing.T) {
	const old, staged = "a=1 b=1 bb=1 c=1 d=1 e=1 ", "c=2 f=2 "
	drop := []Range{{[]byte("b"), []byte("b\x00")}, {[]byte("c"), []byte("e")}, {[]byte("z"), []byte("a")}}
	for want, place := range map[string]func(*Stage) error{
		staged:                  (*Stage).Adopt,
		"a=1 bb=1 c=2 e=1 f=2 ": func(g *Stage) error { return g.Merge(drop) },
	} {
		fs, rng := vfs.NewCrashableMem(), rand.New(rand.NewPCG(1, 2))
		var mu sync.Mutex
		var images []*vfs.MemFS
		crashes := &errorfs.Toggle{Injector: errorfs.InjectorFunc(func(errorfs.Op) error {
			mu.Lock()
			defer mu.Unlock()
			for _, keep := range []int{0, 50, 100} {
				images = append(images, fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: keep, RNG: rng}))
			}
			return nil
		})}
		s := open(t, errorfs.Wrap(fs, crashes))
		h := shard(t, s, 7)
		put(t, h, "a", "1", "b", "1", "bb", "1", "c", "1", "d", "1", "e", "1")
		g := stage(t, h, "c", "2", "f", "2")
		g.Sync()
		crashes.On()
		g.SetMark([]byte("mark"))
		require.NoError(t, place(g))
		g.Sync()
		synced := fs.CrashClone(vfs.CrashCloneCfg{})
		crashes.Off()
		require.NoError(t, s.Close())

		placed := func(image *vfs.MemFS) bool {
			s := open(t, image)
			defer s.Close()
			h := shard(t, s, 7)
			mark, marked, err := h.Mark()
			require.NoError(t, err)
			if marked {
				require.Equal(t, "mark", string(mark))
			} else {
				require.Equal(t, []uint64{7}, s.Staged())
				require.Equal(t, old, dump(t, h))
				require.NoError(t, place(stage(t, h)))
			}
			require.Equal(t, want, dump(t, h))
			require.Empty(t, s.Staged())
			return marked
		}
		require.False(t, placed(images[0]))
		for _, image := range images[1:] {
			placed(image)
		}
		require.True(t, placed(synced))
	}
}

func TestEndedStageIsSuperseded(t *testing.T) {
	for name, end := range map[string]func(*Shard) error{
		"drop":   (*Shard).DropStage,
		"merge":  func(h *Shard) error { return h.stage.Merge(nil) },
		"delete": func(h *Shard) error { return h.store.DeleteShard(h.id) },
		"install": func(h *Shard) error {
			in, err := h.BeginInstall()
			require.NoError(t, err)
			_, err = h.Stage()
			require.ErrorIs(t, err, ErrSuperseded)
			return in.Abort()
		},
	} {
		s := openMem(t)
		g := stage(t, shard(t, s, 7), "a", "1")
		require.NoError(t, end(shard(t, s, 7)), name)
		require.Empty(t, s.Staged(), name)
		left, err := s.anyKey(g.space.prefix, g.space.end)
		require.NoError(t, err)
		require.False(t, left, name)
		require.Empty(t, dump(t, stage(t, shard(t, s, 7))), name)
		_, iterErr := g.NewIter(nil, nil)
		_, viewErr := g.View([]byte("a"), nil)
		for _, err := range []error{iterErr, viewErr, g.Err(), g.Commit(g.NewBatch()), g.Adopt(), g.Merge(nil)} {
			require.ErrorIs(t, err, ErrSuperseded, name)
		}
	}
}

func TestGoldenStageRecords(t *testing.T) {
	s := openMem(t)
	h := shard(t, s, 7)
	g := stage(t, h)
	g.SetMark([]byte("mark"))
	require.NoError(t, g.Adopt())
	stage(t, h)
	for key, want := range map[byte]string{
		1: "01000000000000000200000000000000000000000000000003", 2: "0000000000000003", 3: "6d61726b",
	} {
		got, _, err := get(s.db, newSpace(7, 0), []byte{key})
		require.NoError(t, err)
		require.Equal(t, want, fmt.Sprintf("%x", got))
	}
}

// A binary without stages keeps the stage's record, and moves the pointer by an install.
func TestStageRecordIsVoidAfterAnOlderBinarysInstall(t *testing.T) {
	for _, p := range []pointer{{live: 1, installing: 3, last: 3}, {live: 1, last: 3}, {live: 3, last: 3}} {
		fs := vfs.NewMem()
		s := open(t, fs)
		stage(t, shard(t, s, 7), "a", "1")
		require.NoError(t, shard(t, s, 7).setPointerLocked(p, nil))
		require.NoError(t, s.Close())
		s = open(t, fs)
		require.Empty(t, s.Staged())
		require.Empty(t, dump(t, stage(t, shard(t, s, 7))))
		require.NoError(t, s.Close())
	}
}

func TestAdoptCutsOutDamage(t *testing.T) {
	x := shareTable(t, openRoomy(t, vfs.NewMem(), "state"), 10, 30, 10)
	h, neighbour := shard(t, x.Store, 2), dump(t, shard(t, x.Store, 1))
	for i := range uint64(50) {
		x.flip(t, x.blocks[2][4].Offset+7+i)
	}
	require.True(t, IsDamaged(h.Scrub(nil)))
	defer h.Snapshot().Close()
	require.NoError(t, stage(t, h, "a", "1").Adopt())
	require.NoError(t, compactAll(x.Store))
	require.NoError(t, h.Scrub(nil))
	require.Equal(t, "a=1 ", dump(t, h))
	require.True(t, neighbour == dump(t, shard(t, x.Store, 1)) && neighbour == dump(t, shard(t, x.Store, 3)))
}

func TestAwaitUnused(t *testing.T) {
	s := openMem(t)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	done := s.Use(7)
	require.ErrorIs(t, s.AwaitUnused(ended, 7), context.Canceled)
	require.NoError(t, s.AwaitUnused(ended, 8))
	go done()
	require.NoError(t, s.AwaitUnused(t.Context(), 7))
	done()
}

// BenchmarkMerge measures the store's share of a replica's stop, for 64 MiB in values of 1 KiB.
func BenchmarkMerge(b *testing.B) {
	s, err := Open(b.TempDir(), Options{})
	require.NoError(b, err)
	defer s.Close()
	random, value := rand.NewChaCha8([32]byte{}), make([]byte, 1<<10)
	for id := uint64(1); b.Loop(); id++ {
		b.StopTimer()
		var g *Stage
		for i := range 64 << 10 {
			_, _ = random.Read(value)
			g = stage(b, shard(b, s, id), fmt.Sprintf("%08d", i), string(value))
		}
		g.Sync()
		merge, err := g.PrepareMerge(nil)
		require.NoError(b, err)
		b.StartTimer()
		require.NoError(b, g.CommitMerge(merge))
		g.Sync()
	}
}
