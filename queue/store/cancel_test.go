package store

import (
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// atTableFS calls a function, once, before the next table is created.
type atTableFS struct {
	vfs.FS
	next *atomic.Pointer[func()]
}

func (fs atTableFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if strings.HasSuffix(name, ".sst") {
		if f := fs.next.Swap(nil); f != nil {
			(*f)()
		}
	}
	return fs.FS.Create(name, category)
}

// TestExcisionBesideAFlush: Pebble cancels a flush whose keys lie on both sides of an excised range, and repeats that
// flush. The store must neither end the host nor call the keys durable too early.
func TestExcisionBesideAFlush(t *testing.T) {
	disk := vfs.NewCrashableMem()
	fs := atTableFS{disk, new(atomic.Pointer[func()])}
	fault := func(err error) { t.Error(err) }
	s, err := Open("store", Options{FS: fs, OnFatal: fault, OnBackgroundError: fault})
	require.NoError(t, err)
	defer s.Close()
	value := make([]byte, 5<<20) // fills a table, and Pebble looks for a cancellation between tables
	_, _ = rand.NewChaCha8([32]byte{}).Read(value)
	set := func(key string) {
		h, err := s.Shard(1)
		require.NoError(t, err)
		b := h.NewBatch()
		b.Set([]byte(key), value)
		require.NoError(t, h.Commit(b))
	}
	set("a")
	s.Sync()
	set("b")
	set("c")
	set("y")
	h, _ := s.Shard(1)
	start, end := h.space.Load().bounds([]byte("m"), []byte("n"))
	fs.next.Store(new(func() { assert.NoError(t, s.db.Excise(t.Context(), pebble.KeyRange{Start: start, End: end})) }))
	s.Sync()
	require.Nil(t, fs.next.Load())

	after, err := Open("store", Options{FS: disk.CrashClone(vfs.CrashCloneCfg{})})
	require.NoError(t, err)
	defer after.Close()
	h, err = after.Shard(1)
	require.NoError(t, err)
	for _, key := range []string{"a", "b", "y"} {
		_, ok, err := h.Get([]byte(key))
		require.NoError(t, err)
		require.True(t, ok, key)
	}
}
