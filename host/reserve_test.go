package host

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/internal/diskspace"
)

func TestNoReserve(t *testing.T) {
	for _, none := range []bool{false, true} {
		cfg := Config{HostID: 1, DataDir: t.TempDir(), NoReserve: none}
		cfg.diskUsage = func() (diskspace.Usage, error) { return diskspace.Usage{Total: 8 << 20, Free: 7 << 20}, nil }
		cfg.EnsureDefaults()
		h := newRaftHost(cfg)
		defer h.tasks.Stop()
		h.storage.disk.keepReserve(t.Context())
		_, err := os.Stat(h.storage.disk.reserve().Path)
		require.Equal(t, none, os.IsNotExist(err))
	}
}
