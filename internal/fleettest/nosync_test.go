package fleettest

import (
	"os"
	"testing"

	storefs "github.com/cockroachdb/pebble/v2/vfs"
	enginefs "github.com/lni/vfs"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fsync"
	"github.com/tierq/tierq/internal/memnet"
)

// An fsync of a closed file fails, unless it is skipped.
func TestFsyncsAreSkippedOnlyInside(t *testing.T) {
	expect := func(t *testing.T, check require.ErrorAssertionFunc) {
		dir := t.TempDir()
		ours, err := os.Open(dir)
		require.NoError(t, err)
		require.NoError(t, ours.Close())
		check(t, fsync.File(ours))

		store, err := storefs.Default.OpenDir(dir)
		require.NoError(t, err)
		require.NoError(t, store.Close())
		check(t, store.Sync())

		engine, err := enginefs.Default.OpenDir(dir)
		require.NoError(t, err)
		require.NoError(t, engine.Close())
		check(t, engine.Sync())
	}
	expect(t, require.Error)
	RunOnNet(t, func(t *testing.T, _ *memnet.Net) { expect(t, require.NoError) })
	expect(t, require.Error)
}
