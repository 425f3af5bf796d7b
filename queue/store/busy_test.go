package store

import (
	"encoding/binary"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/testtier"
)

// publisher writes as a queue does: a meta record below the messages, and a count above them.
type publisher struct {
	noise *rand.ChaCha8
	last  uint64
}

func newPublisher() *publisher { return &publisher{noise: rand.NewChaCha8([32]byte{})} }

func messageKey(address uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{MessageKind}, address)
}

// write sets n messages of 1 KiB that do not compress.
func (p *publisher) write(n int, set func(key, value []byte)) {
	set([]byte{MessageKind - 1}, []byte("meta"))
	body := make([]byte, 1<<10)
	for range n {
		p.last++
		_, _ = p.noise.Read(body)
		set(messageKey(p.last), body)
	}
	set([]byte{MessageKind + 15}, []byte("count"))
}

func (p *publisher) publish(t *testing.T, h *Shard, n int) {
	b := h.NewBatch()
	p.write(n, b.Set)
	require.NoError(t, h.Commit(b))
}

// openGrown opens a store whose memtables have their full size already.
func openGrown(t *testing.T, fs vfs.FS, dir string, memTableBytes uint64) *Store {
	s, err := Open(dir, Options{FS: fs, CacheBytes: 1 << 20, MemTableBytes: memTableBytes,
		MaxUnflushedBytes: int64(memTableBytes)})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	for range 2 {
		put(t, shard(t, s, 1<<40), "zeros", string(make([]byte, memTableBytes/2-1024)))
		s.Sync()
	}
	return s
}

// tablesMadeBy counts the tables that are flushed for what write commits.
func tablesMadeBy(s *Store, write func()) int {
	before := s.Metrics().Levels[0].TablesFlushed
	write()
	s.Sync()
	return int(s.Metrics().Levels[0].TablesFlushed - before)
}

// The sizes are those of a host, because Pebble lets a compaction of level 0 take up to 200 MiB of neighbours along.
func TestCompactionsDoNotRewriteABusyShardsMessages(t *testing.T) {
	testtier.Integration(t, "a large input")
	t.Parallel()
	s, p := openGrown(t, vfs.Default, t.TempDir(), 64<<20), newPublisher()
	for range 6 { // So many tables above each other start a compaction.
		p.publish(t, shard(t, s, 1), 1)
		for range 80 {
			p.publish(t, shard(t, s, 2), 512)
		}
		p.publish(t, shard(t, s, 3), 1)
		s.Sync()
	}
	require.Eventually(t, func() bool {
		m := s.Metrics()
		return m.Levels[0].Sublevels < 6 && m.Compact.NumInProgress == 0
	}, 2*time.Minute, 10*time.Millisecond)
	m := s.Metrics()
	require.Greater(t, m.Levels[0].TableBytesFlushed, uint64(240<<20))
	require.Positive(t, m.Total().TableBytesCompacted)
	require.Less(t, m.Total().TableBytesCompacted, uint64(8<<20))
}

func TestQuietShardsShareTables(t *testing.T) {
	s, p := openGrown(t, vfs.NewMem(), "db", 4<<20), newPublisher()
	for range 8 {
		require.LessOrEqual(t, tablesMadeBy(s, func() {
			for id := range uint64(1000) {
				p.publish(t, shard(t, s, id+1), 2)
			}
		}), 8)
	}
}

func TestAShardIsBusyOnlyForSomeFlushes(t *testing.T) {
	s, p := openGrown(t, vfs.NewMem(), "db", 8<<20), newPublisher()
	h := shard(t, s, 2)
	require.Equal(t, 3, tablesMadeBy(s, func() { p.publish(t, h, 3000) }), "meta, messages, count")
	for range 6 {
		tablesMadeBy(s, func() { p.publish(t, h, 1) })
	}
	require.Equal(t, 1, tablesMadeBy(s, func() { p.publish(t, h, 1) }))
	require.Empty(t, s.busy.scores)
}

func TestInstalledAndStagedMessagesGetTablesOfTheirOwn(t *testing.T) {
	s, p := openGrown(t, vfs.NewMem(), "db", 8<<20), newPublisher()
	install, err := shard(t, s, 2).BeginInstall()
	require.NoError(t, err)
	require.Equal(t, 3, tablesMadeBy(s, func() {
		p.write(3000, func(key, value []byte) { require.NoError(t, install.Set(key, value)) })
		require.NoError(t, install.Finish())
	}))
	stage, err := shard(t, s, 3).Stage()
	require.NoError(t, err)
	require.Equal(t, 3, tablesMadeBy(s, func() {
		b := stage.NewBatch()
		p.write(3000, b.Set)
		require.NoError(t, stage.Commit(b))
	}))
}

func TestEachBusyKindGetsTablesOfItsOwn(t *testing.T) {
	s, p := openGrown(t, vfs.NewMem(), "db", 8<<20), newPublisher()
	h := shard(t, s, 2)
	require.Equal(t, 3, tablesMadeBy(s, func() {
		b := h.NewBatch()
		p.write(3000, func(key, value []byte) {
			if key[0] == MessageKind {
				key[0] += 5
			}
			b.Set(key, value)
		})
		require.NoError(t, h.Commit(b))
	}), "meta, the busy kind, count")
	require.Len(t, s.busy.scores, 1, "the small records get no score")
}
