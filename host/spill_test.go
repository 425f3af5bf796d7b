package host

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/internal/diskspace"
	"github.com/tierq/tierq/internal/fleettest"
)

// A young backlog leaves the uncompressed log while the disk still has room above its line.
func TestBodiesAreSpilledBeforeSpaceGetsShort(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		const line = 1 << 30
		var free atomic.Uint64
		free.Store(100 << 30)
		f := newTestFleet(t, 2, 1)
		f.tune = func(c *Config) {
			c.SnapshotEntries, c.SpillAfter, c.LowSpaceBytes = 8, time.Hour, line
			c.diskUsage = func() (diskspace.Usage, error) { return diskspace.Usage{Free: free.Load(), Total: 1 << 40}, nil }
		}
		f.startAll()
		shard := f.create(1, "a", 2, 1).Shards[0]
		f.settled(shard)
		h := f.hosts[2]
		eventually(t, "the host writes references", h.storage.Bodies.Enabled)
		f.fill(shard, "backlog")
		log := h.engine.RaftLog()
		eventually(t, "the log keeps compacted entries", func() bool { return log.Sizes().CompactedBytes > 50_000 })

		free.Store(line + 10_000)
		eventually(t, "the log has dropped them", func() bool { return log.Sizes().CompactedBytes == 0 })
		require.NotEmpty(t, f.tables(2, "backlog-3-"))
		f.equal(shard, 1, 2)
	})
}
