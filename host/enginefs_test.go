package host

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/tierq/tierq/internal/fleettest"
)

// TestWitnessCatchesUpWithoutATempDir runs alone, because it changes the environment.
func TestWitnessCatchesUpWithoutATempDir(t *testing.T) {
	fleettest.Run(t, testWitnessCatchesUpWithoutATempDir)
}

func testWitnessCatchesUpWithoutATempDir(t *testing.T) {
	const witnessHost = 3
	f := newTestFleet(t, 2, 1)
	f.tune = func(c *Config) { c.MaxLogBytes = LeastLogBytes }
	t.Setenv("TMPDIR", filepath.Join(os.DevNull, "tmp"))
	l := startLagging(f, 2)

	had, _ := f.hosts[witnessHost].LogMarks(l.shard)
	f.stop(witnessHost)
	l.publish(8, 1<<20)
	eventually(t, "no log reaches the witness", func() bool {
		return l.writer.engine.RaftLog().FirstEntry(l.shard, uint64(l.id(l.writer.HostID()))) > had.Last+4 &&
			f.hosts[l.follower].engine.RaftLog().FirstEntry(l.shard, uint64(l.id(l.follower))) > had.Last+4
	})
	f.start(witnessHost)
	want, _ := l.writer.LogMarks(l.shard)
	eventually(t, "the witness has caught up", func() bool {
		got, _ := f.hosts[witnessHost].LogMarks(l.shard)
		return got.Commit >= want.Commit
	})
	f.stop(l.follower)
	l.publish(1, 1)
}
