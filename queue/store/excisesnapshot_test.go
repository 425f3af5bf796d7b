package store

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

// cutter is a store with removed keys in a table, and a live key of the same shard in the memtable.
type cutter struct {
	*Store
	shard   *Shard
	removed pebble.KeyRange
	// atManifest is called once, in the next write of the manifest.
	atManifest atomic.Pointer[func()]
}

func openCutter(t *testing.T) *cutter {
	c := &cutter{}
	fs := vfs.WithLogging(vfs.NewMem(), func(format string, args ...any) {
		if line := fmt.Sprintf(format, args...); strings.HasPrefix(line, "sync") && strings.Contains(line, "MANIFEST") {
			if f := c.atManifest.Swap(nil); f != nil {
				(*f)()
			}
		}
	})
	c.Store = open(t, fs)
	c.stop()
	c.sweeping.Wait()
	c.shard = shard(t, c.Store, 1)
	put(t, c.shard, "a", "removed")
	c.Sync()
	b := c.shard.NewBatch()
	b.Delete([]byte("a"))
	require.NoError(t, c.shard.Commit(b))
	c.Sync()
	put(t, c.shard, "z", "live")
	prefix := string(c.shard.space.Load().prefix)
	c.removed = pebble.KeyRange{Start: []byte(prefix + "a"), End: []byte(prefix + "b")}
	return c
}

func TestSnapshotDuringAnExcision(t *testing.T) {
	for name, cut := range map[string]func(*cutter) error{
		"of removed keys": func(c *cutter) error { _, err := c.dropRun(t.Context(), c.removed); return err },
		"of damage":       func(c *cutter) error { return c.excise(c.removed) },
	} {
		t.Run(name, func(t *testing.T) {
			c, taken := openCutter(t), make(chan *Snapshot, 1)
			c.atManifest.Store(new(func() {
				go func() { taken <- c.shard.Snapshot() }()
				select {
				case early := <-taken:
					taken <- early
				case <-time.After(200 * time.Millisecond): // The snapshot waits, as it must.
				}
			}))
			require.NoError(t, cut(c))
			snapshot := <-taken
			value, _, err := snapshot.Get([]byte("z"))
			require.NoError(t, err)
			require.Equal(t, "live", string(value))
			require.NoError(t, snapshot.Close())
			require.NoError(t, c.Close())
		})
	}
}
