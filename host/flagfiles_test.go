package host

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/internal/fleettest"
)

func TestTornFlagFiles(t *testing.T) { fleettest.Run(t, testTornFlagFiles) }

func testTornFlagFiles(t *testing.T) {
	f := newTestFleet(t, 1, 0)
	f.tune = func(c *Config) { c.Single = true }
	openAndClose := func() {
		h, err := Open(f.config(1))
		require.NoError(t, err)
		require.NoError(t, h.Close())
	}
	dir := filepath.Join(f.config(1).DataDir, datadir.RaftDir)
	paths := []string{filepath.Join(dir, "dragonboat.ds"), filepath.Join(dir, "NODEHOST.ID")}

	const checksumBytes = 8

	// A host without replicas makes the files anew.
	openAndClose()
	for _, path := range paths {
		whole, err := os.ReadFile(path)
		require.NoError(t, err)
		for _, torn := range [][]byte{nil, make([]byte, len(whole)), whole[:checksumBytes], whole[:len(whole)-1]} {
			require.NoError(t, os.WriteFile(path, torn, 0o600))
			openAndClose()
			got, err := os.ReadFile(path)
			require.NoError(t, err)
			require.Equal(t, whole, got, path)
		}
	}

	// A host with replicas refuses, and its advice works.
	f.startAll()
	shard := f.create(1, "q", 1, 0).Shards[0]
	for _, path := range paths {
		f.enqueue(f.leader(shard), shard)
		f.stop(1)
		require.NoError(t, os.WriteFile(path, nil, 0o600))
		_, err := Open(f.config(1))
		require.ErrorContains(t, err, path+" does not match its checksum: restore the file, or remove it")
		require.NoError(t, os.Remove(path))
		f.startAll()
	}
	f.enqueue(f.leader(shard), shard)
}
