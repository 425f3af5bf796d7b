package wal

import (
	"fmt"
	"maps"
	"math"
	"math/rand"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/test/testseed"
)

// referrer plays a store: it refers to some committed entries of a replica, and lets the oldest ones go.
type referrer struct {
	key      replicaKey
	commands map[uint64][]byte
	next     uint64 // the first index that is not applied
}

func (x *referrer) ranges() []IndexRange {
	if len(x.commands) == 0 {
		return nil
	}
	indexes := slices.Sorted(maps.Keys(x.commands))
	return []IndexRange{{indexes[0], indexes[len(indexes)-1]}}
}

func (x *referrer) apply(t *testing.T, l *Log, r *genReplica, rng *rand.Rand) {
	for x.next = max(x.next, r.compacted+1); x.next <= r.commit; x.next++ {
		ents, _, err := l.IterateEntries(nil, 0, x.key.shardID, x.key.replicaID, x.next, x.next+1, noLimit)
		require.NoError(t, err)
		if e := ents[0]; e.Type == raftpb.ApplicationEntry && len(e.Cmd) > 0 && rng.Intn(4) > 0 {
			x.commands[e.Index] = e.Cmd
			require.True(t, l.Retain(x.key.shardID, x.key.replicaID, x.ranges()[0], math.MaxInt64))
		}
	}
	if rng.Intn(40) == 0 {
		below := uint64(rng.Int63n(int64(x.next) * 5 / 4))
		maps.DeleteFunc(x.commands, func(index uint64, _ []byte) bool { return index < below })
		l.SetRetained(x.key.shardID, x.key.replicaID, x.ranges())
	}
}

func (x *referrer) check(t *testing.T, l *Log) {
	for index, want := range x.commands {
		got, err := l.Command(x.key.shardID, x.key.replicaID, index)
		require.NoError(t, err)
		require.Equal(t, want, got, "entry %d of %v", index, x.key)
	}
	for _, r := range x.ranges() {
		require.NoError(t, l.VerifyRetained(x.key.shardID, x.key.replicaID, r, nil))
	}
}

func checkRetainedBytes(t *testing.T, l *Log) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var total int64
	for _, r := range l.retaining {
		var bytes, compacted int64
		for _, s := range r.spans {
			if r.retains(&s) {
				bytes += int64(s.size)
			}
			if s.last() <= r.m.compactedTo {
				compacted += int64(s.size)
			}
		}
		require.Equal(t, [2]int64{bytes, compacted}, [2]int64{r.retained.bytes, r.retained.compactedBytes})
		total += bytes
	}
	require.Equal(t, total, l.retainedBytes)
}

// Retained entries outlive compactions, snapshots, moves and power losses, and Raft's view of the log does not change.
func TestRetainedEntriesAgainstModel(t *testing.T) {
	t.Parallel()
	first := int64(testseed.Or(t, 1))
	for seed := first; seed < first+8; seed++ {
		t.Run(fmt.Sprintf("seed-%d", seed), func(t *testing.T) {
			rng, fs, o := rand.New(rand.NewSource(seed)), newCrashFS(), crashOptions(seed)
			o.CacheBytes = 64 << 10
			l, err := openFS(o, fs)
			require.NoError(t, err)
			g, model := newGenerator(rng, 3, []int{300, 8000}[seed%2]), newMemoryLog()
			var stores []*referrer
			for _, k := range g.keys {
				stores = append(stores, &referrer{key: k, commands: map[uint64][]byte{}})
			}
			outlived := false
			for step := range 900 {
				op := g.next()
				require.NoError(t, op.apply(l))
				require.NoError(t, op.apply(model))
				for _, x := range stores[:2] {
					x.apply(t, l, g.replicas[x.key], rng)
				}
				if step%100 < 99 {
					continue
				}
				require.NoError(t, sameAs(l, model, g.keys, false))
				require.NoError(t, l.flushDirty())
				fs.powerOff()
				_ = l.Close()
				fs = fs.crash(rng)
				l, err = openFS(o, fs)
				require.NoError(t, err)
				for _, x := range stores {
					l.SetRetained(x.key.shardID, x.key.replicaID, x.ranges())
					x.check(t, l)
				}
				require.NoError(t, l.Check())
				require.NoError(t, sameAs(l, model, g.keys, false))
				checkRetainedBytes(t, l)
				outlived = outlived || l.Sizes().CompactedBytes > 0
			}
			require.True(t, outlived)
			for _, k := range g.keys {
				l.SetRetained(k.shardID, k.replicaID, nil)
			}
			require.Empty(t, l.Retentions())
			require.Zero(t, l.Sizes().RetainedBytes)
			require.NoError(t, l.Check())
			require.NoError(t, l.Close())
		})
	}
}

// saveBeside saves 100 entries of 20 KB for shard 1, each beside one of 200 KB for shard 2, and retains shard 1's.
func saveBeside(t *testing.T, l *Log) {
	for index := uint64(1); index <= 100; index++ {
		save(t, l, 1, index, 1, 20_000)
		save(t, l, 2, index, 1, 200_000)
	}
	require.True(t, l.Retain(1, 1, IndexRange{1, 100}, math.MaxInt64))
	require.NoError(t, l.RemoveEntriesTo(1, 1, 100))
}

func requireCommands(t *testing.T, read func(shard, replica, index uint64) ([]byte, error), lost ...uint64) {
	t.Helper()
	for index := uint64(1); index <= 100; index++ {
		command, err := read(1, 1, index)
		if slices.Contains(lost, index) {
			require.ErrorIs(t, err, ErrCorrupt, index)
		} else {
			require.NoError(t, err, index)
			require.Len(t, command, 20_000)
		}
	}
}

func openUncached(t *testing.T, change func(*Options)) (*Log, *crashFS) {
	fs, o := newCrashFS(), testOptions(1<<20)
	o.CacheBytes = 1
	change(&o)
	l, err := openFS(o, fs)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, l.Close()) })
	return l, fs
}

func TestRetainedEntriesAreMovedOutOfSparseSegments(t *testing.T) {
	l, _ := openUncached(t, func(*Options) {})
	saveBeside(t, l)
	require.Zero(t, l.EntryBytes(1, 1))
	require.NoError(t, l.RemoveEntriesTo(2, 1, 100))
	settled(t, l, 7)
	requireCommands(t, l.Command)
	checkRetainedBytes(t, l)
	l.SetRetained(1, 1, []IndexRange{{1, 1}, {100, 100}})
	_, err := l.Command(1, 1, 50)
	require.ErrorIs(t, err, ErrCorrupt)
	require.NoError(t, l.Check())
}

func TestRetainRefuses(t *testing.T) {
	l, _ := openUncached(t, func(*Options) {})
	for index := uint64(1); index <= 5; index++ {
		save(t, l, 1, index, 1, 1000)
	}
	require.NoError(t, l.RemoveEntriesTo(1, 1, 1))
	require.False(t, l.Retain(1, 1, IndexRange{1, 1}, math.MaxInt64), "compacted")
	require.False(t, l.Retain(1, 1, IndexRange{2, 6}, math.MaxInt64), "not saved")
	require.False(t, l.Retain(2, 1, IndexRange{1, 1}, math.MaxInt64), "unknown")
	require.Empty(t, l.Retentions())
	require.True(t, l.Retain(1, 1, IndexRange{2, 3}, 2500))
	require.False(t, l.Retain(1, 1, IndexRange{2, 4}, 2500), "above the limit")
	require.InDelta(t, 2000, l.Sizes().RetainedBytes, 100)
}

func TestRemovedReplicaKeepsRetainedEntriesForItsReaders(t *testing.T) {
	l, fs := openUncached(t, func(*Options) {})
	saveBeside(t, l)
	require.NoError(t, l.RemoveNodeData(1, 1))
	require.NoError(t, l.RemoveNodeData(2, 1))
	save(t, l, 3, 1, 20, 100_000)
	requireCommands(t, l.Command)
	require.NoError(t, l.Check())
	require.True(t, l.Retentions()[0].Removed)

	restarted, err := openFS(l.o, fs.crash(rand.New(rand.NewSource(1))))
	require.NoError(t, err)
	require.Empty(t, restarted.Retentions())
	require.NoError(t, restarted.Close())

	l.SetRetained(1, 1, nil)
	settled(t, l, 5)
	require.NoError(t, l.Check())
}

func TestDamagedRetainedRecordCostsOnlyItsEntries(t *testing.T) {
	var stops atomic.Int32
	l, fs := openUncached(t, func(o *Options) {
		o.OnDamage, o.OnFailure = func(error) { stops.Add(1) }, func(error) { stops.Add(1) }
	})
	saveBeside(t, l)
	s, _, err := l.locate(replicaKey{1, 1}, 30)
	require.NoError(t, err)
	fs.flip(s.seg.path, int64(s.off)+500, 1)
	require.NoError(t, l.RemoveEntriesTo(2, 1, 100))
	settled(t, l, 7) // The other segments are still reclaimed.
	requireCommands(t, l.Command, 30)
	require.ErrorIs(t, l.VerifyRetained(1, 1, IndexRange{1, 100}, nil), ErrCorrupt)
	save(t, l, 2, 101, 1, 10)

	l.SetRetained(1, 1, nil)
	settled(t, l, 3)
	require.Zero(t, stops.Load())
}

func TestRemainsOfALogThatDoesNotOpen(t *testing.T) {
	o := testOptions(1 << 20)
	o.Dir = t.TempDir()
	l, err := Open(o)
	require.NoError(t, err)
	saveBeside(t, l)
	s, _, err := l.locate(replicaKey{1, 1}, 30)
	require.NoError(t, err)
	require.NoError(t, l.Close())
	data, err := os.ReadFile(s.seg.path)
	require.NoError(t, err)
	data[s.off+500] ^= 1
	data[s.seg.h.size-pageBytes] ^= 1
	require.NoError(t, os.WriteFile(s.seg.path, data, 0o600))
	_, err = Open(o)
	require.ErrorIs(t, err, ErrCorrupt)

	remains, err := OpenRemains(filepath.Clean(o.Dir))
	require.NoError(t, err)
	requireCommands(t, remains.Command, 30)
	require.NoError(t, remains.Close())
}

func TestGoldenMetaWithRetainedEntries(t *testing.T) {
	m := meta{state: raftpb.State{Term: 2, Vote: 1, Commit: 9}, hasState: true, compactedTo: 7, last: 9,
		floor: position{1, 64}, retainedFrom: 3}
	golden := []byte{5, 2, 1, 9, 7, 9, 1, 64, 3}
	require.Equal(t, golden, m.append(nil))
	got, err := decodeMeta(golden)
	require.NoError(t, err)
	require.Equal(t, m, got)
	_, err = decodeMeta([]byte{5, 2, 1, 9, 7, 9, 1, 64, 8})
	require.Error(t, err)
}

// countingFS counts the files that are open.
type countingFS struct {
	fileSystem
	open, most *atomic.Int32
}

type countedFile struct {
	file
	open *atomic.Int32
}

func (fs countingFS) Open(name string) (file, error) {
	f, err := fs.fileSystem.Open(name)
	if err != nil {
		return nil, err
	}
	fs.most.Store(max(fs.most.Load(), fs.open.Add(1)))
	return countedFile{f, fs.open}, nil
}

func (f countedFile) Close() error {
	f.open.Add(-1)
	return f.file.Close()
}

func TestRecoveryOfManySegmentsOpensFewFiles(t *testing.T) {
	l, fs := openUncached(t, func(*Options) {})
	for shard := uint64(1); shard <= 60; shard++ {
		save(t, l, shard, 1, 1, 900_000)
	}
	require.NoError(t, l.Close())
	require.GreaterOrEqual(t, len(fs.segmentNames()), 60)
	counting := countingFS{fs, new(atomic.Int32), new(atomic.Int32)}
	l, err := openFS(l.o, counting)
	require.NoError(t, err)
	require.LessOrEqual(t, counting.most.Load(), int32(openInRecovery+4))
	require.NoError(t, l.Close())
}
