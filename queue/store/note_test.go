package store

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

func noteOf(t *testing.T, s *Store, id uint64) string {
	t.Helper()
	b, ok, err := s.Note(id)
	require.NoError(t, err)
	require.Equal(t, len(b) > 0, ok)
	return string(b)
}

// Digests and backups read a shard through a snapshot.
func TestNoteIsBesideTheState(t *testing.T) {
	fs := vfs.NewMem()
	s := open(t, fs)
	put(t, shard(t, s, 3), "a", "1")
	require.Empty(t, noteOf(t, s, 3))
	require.NoError(t, s.SetNote(3, []byte("first")))
	require.NoError(t, s.SetNote(3, []byte("second")))
	require.NoError(t, s.Close())

	s = open(t, fs)
	require.Equal(t, "second", noteOf(t, s, 3))
	require.Empty(t, noteOf(t, s, 2)+noteOf(t, s, 4))
	snapshot := shard(t, s, 3).Snapshot()
	require.Equal(t, "a=1 ", dump(t, snapshot))
	require.NoError(t, snapshot.Close())
	require.NoError(t, s.Close())
}

func TestNoteGoesWithItsShard(t *testing.T) {
	fs := vfs.NewMem()
	s := open(t, fs)
	put(t, shard(t, s, 3), "a", "1")
	for id := uint64(3); id <= 5; id++ { // Shards 4 and 5 have applied nothing.
		require.NoError(t, s.SetNote(id, []byte("note")))
	}
	require.NoError(t, s.Close())

	s = open(t, fs)
	require.NoError(t, s.DeleteShard(3))
	require.NoError(t, s.DeleteShard(4))
	require.Empty(t, noteOf(t, s, 3)+noteOf(t, s, 4))
	require.NoError(t, s.Close())

	s = open(t, fs)
	require.Empty(t, noteOf(t, s, 3)+noteOf(t, s, 4))
	require.Equal(t, "note", noteOf(t, s, 5))
	require.NoError(t, s.Close())
}

// The host tells by its log that such a note is stale.
func TestNoteOutlastsAnInstall(t *testing.T) {
	s := openMem(t)
	h := shard(t, s, 3)
	put(t, h, "a", "old")
	require.NoError(t, s.SetNote(3, []byte("old")))
	in, err := h.BeginInstall()
	require.NoError(t, err)
	require.NoError(t, in.Set([]byte("a"), []byte("new")))
	require.NoError(t, in.Finish())
	require.Equal(t, "a=new ", dump(t, h))
	require.Equal(t, "old", noteOf(t, s, 3))
}

func TestDurableNoteImpliesItsState(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := open(t, fs)
	put(t, shard(t, s, 3), "a", "1")
	require.NoError(t, s.SetNote(3, []byte("note")))
	s.Sync()
	after := open(t, fs.CrashClone(vfs.CrashCloneCfg{}))
	require.Equal(t, "note", noteOf(t, after, 3))
	require.Equal(t, "a=1 ", dump(t, shard(t, after, 3)))
	require.NoError(t, after.Close())
	require.NoError(t, s.Close())
}
