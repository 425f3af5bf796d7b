package host

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/wal"
)

// withDamagedLog changes a byte of the first record of the log.
func (image diskImage) withDamagedLog(t *testing.T) diskImage {
	out := image.without(datadir.LockFile)
	first := filepath.Join(datadir.LogDir, "0000000000000001.seg")
	require.Contains(t, out, first)
	out[first] = bytes.Clone(out[first])
	out[first][4096+32+4] ^= 1
	return out
}

// A full host and then the witness find their logs damaged. Both hold the catalog too.
func TestDamagedLogIsSetAside(t *testing.T) { fleettest.Run(t, testDamagedLogIsSetAside) }

func testDamagedLogIsSetAside(t *testing.T) {
	f, shard := newMistakeFleet(t)
	f.equal(shard, 1, 2)
	for _, id := range []uint64{2, 3} {
		had := queue.ReplicaID(f.replicaOn(shard, id))
		f.awaitSeen(id)
		f.stop(id)
		dir := f.config(id).DataDir
		takeImage(t, dir).withDamagedLog(t).restore(t, dir)
		f.start(id)
		h := f.hosts[id]
		f.rebuilt(catalog.ShardID, id, queue.ReplicaID(id))
		f.rebuilt(shard, id, had)
		f.awaitSeen(id)

		asides, err := wal.Asides(h.cfg.logDir())
		require.NoError(t, err)
		require.Len(t, asides, 1)
		for aside := range asides {
			report, err := wal.Verify(aside)
			require.NoError(t, err)
			require.NotEmpty(t, report.Problems, "the evidence")
			setLowDisk(h, true)
			eventually(t, "a full disk frees the evidence", func() bool {
				found, _ := datadir.Exists(aside)
				return !found
			})
			setLowDisk(h, false)
		}
	}
	f.enqueue(f.leader(shard), shard)
	f.equal(shard, 1, 2)
}

// The only full host that runs may have the only copy of the newest messages, so it keeps its replicas.
func TestLogIsNotGivenUpWhileTheOtherCopyIsDown(t *testing.T) {
	fleettest.Run(t, testLogIsNotGivenUpWhileTheOtherCopyIsDown)
}

func testLogIsNotGivenUpWhileTheOtherCopyIsDown(t *testing.T) {
	f, shard := newMistakeFleet(t)
	f.equal(shard, 1, 2)
	f.stop(2)
	f.enqueue(f.leader(shard), shard)
	f.stop(1)
	dir, away := filepath.Join(f.config(1).DataDir, datadir.LogDir), filepath.Join(f.dir, "unmounted")
	require.NoError(t, os.Rename(dir, away))
	_, err := Open(f.config(1))
	require.ErrorContains(t, err, "no other full host of shard 2 answers")
	require.Nil(t, code.Of(err), "a supervisor must try again")
	require.NoError(t, os.Rename(away, dir))
	f.start(1)
	f.enqueue(f.leader(shard), shard)
}

// A single server gives nothing up, whatever is wrong with its log.
func TestOnlyLogIsNotGivenUp(t *testing.T) { fleettest.Run(t, testOnlyLogIsNotGivenUp) }

func testOnlyLogIsNotGivenUp(t *testing.T) {
	f, shard := singleFleet(t, nil)
	f.enqueue(f.leader(shard), shard)
	f.stop(1)
	dir := f.config(1).DataDir
	sound := takeImage(t, dir)
	for _, image := range []diskImage{sound.withDamagedLog(t), sound.without(datadir.LogDir)} {
		image.restore(t, dir)
		f.refusedStart(1, "no other hosts can rebuild shard 2")
		after := takeImage(t, dir)
		for path, content := range image {
			require.True(t, !strings.HasSuffix(path, ".seg") || bytes.Equal(content, after[path]), path)
		}
	}

	s, err := OpenSalvage(dir)
	require.NoError(t, err)
	shards, err := s.Shards("")
	require.NoError(t, err)
	require.True(t, shards[0].NoLog)
	require.NoError(t, s.Stream(shards[0], filepath.Join(t.TempDir(), "work"), func(z *queue.Frozen) error {
		require.EqualValues(t, 1, z.Meta.Last, "the store has the message")
		return nil
	}))
	require.NoError(t, s.Close())

	back := takeImage(t, dir)
	for path, content := range sound {
		if strings.HasPrefix(path, datadir.LogDir) {
			back[path] = content
		}
	}
	back.restore(t, dir)
	f.startAll()
	f.enqueue(f.leader(shard), shard)
}

// A single server whose store is moved, or is an empty mount point, has its queues again once the store is back.
func TestOnlyStoreIsNotGivenUp(t *testing.T) { fleettest.Run(t, testOnlyStoreIsNotGivenUp) }

func testOnlyStoreIsNotGivenUp(t *testing.T) {
	f, shard := singleFleet(t, nil)
	f.enqueue(f.leader(shard), shard)
	f.stop(1)
	dir, away := filepath.Join(f.config(1).DataDir, datadir.StoreDir), filepath.Join(f.dir, "unmounted")
	require.NoError(t, os.Rename(dir, away))
	f.refusedStart(1, "is missing, and no other hosts can rebuild shard 2")
	require.NoError(t, os.MkdirAll(filepath.Join(dir, "lost+found"), 0o700))
	f.refusedStart(1, "is missing, and no other hosts can rebuild shard 2")
	require.NoError(t, os.RemoveAll(dir))
	require.NoError(t, os.Rename(away, dir))
	f.startAll()
	f.enqueue(f.leader(shard), shard)
}

// The last full replica of a fleet is given up only together with the log.
func TestLastStoreIsGivenUpWithTheLog(t *testing.T) {
	fleettest.Run(t, testLastStoreIsGivenUpWithTheLog)
}

func testLastStoreIsGivenUpWithTheLog(t *testing.T) {
	f, shard := newMistakeFleet(t)
	f.stop(3) // so that nothing is rebuilt
	f.lose(2, datadir.StoreDir)
	f.start(2)
	eventually(t, "the other replica is known to be lost", func() bool {
		p, _ := f.hosts[1].Catalog().Placement(shard)
		r, _ := p.OnHost(2)
		return r.State == catalog.ReplicaLost
	})
	had := datadir.ReplicaKey{Shard: shard, Replica: uint64(f.replicaOn(shard, 1))}
	f.lose(1, datadir.StoreDir)
	f.refusedStart(1, "is missing, and no other hosts can rebuild shard 2")
	require.NoError(t, os.RemoveAll(filepath.Join(f.config(1).DataDir, datadir.LogDir)))
	f.start(3)
	f.start(1)
	require.True(t, f.hosts[1].storage.Journal.Get(had).Lost)
}
