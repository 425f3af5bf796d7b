package host

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/diskspace"
	"github.com/tierq/tierq/host/internal/hosttest"
	"github.com/tierq/tierq/internal/fleettest"
)

// fakeDisks gives every host of a fleet a disk with 1 TiB free, but for one that has what the test says.
type fakeDisks struct {
	small, free atomic.Uint64
	events      *event.Ring // of the host that was started last
}

func (d *fakeDisks) tune(c *Config) {
	d.events = event.NewRing(1000)
	c.Logger, c.LowSpaceBytes = d.events.Watch(zap.NewNop()), 8<<20
	c.diskUsage = func() (diskspace.Usage, error) {
		if d.small.Load() == c.HostID {
			return diskspace.Usage{Free: d.free.Load(), Total: 64 << 20}, nil
		}
		return diskspace.Usage{Free: 1 << 40, Total: 1 << 40}, nil
	}
}

func (d *fakeDisks) awaitNoRoom(l *lagging) {
	l.t.Helper()
	eventually(l.t, "the follower has no room", func() bool { return hasEvent(d.events, "no-room", l.shard) })
}

func TestDiskFillsWhileStateArrives(t *testing.T) {
	fleettest.Run(t, testDiskFillsWhileStateArrives)
}

func testDiskFillsWhileStateArrives(t *testing.T) {
	f := newTestFleet(t, 2, 1)
	var disks fakeDisks
	wait, release := barrier(t)
	f.tune = func(c *Config) {
		disks.tune(c)
		c.SnapshotEntries = 20
		c.Faults = tap{chunk: func(c *raftpb.Chunk) {
			if c.ChunkId == 1 {
				wait()
			}
		}}
	}
	l := startLagging(f, 2)
	l.stop(l.follower)
	l.publish(6, 1<<20)
	l.outrunLog()
	l.start(l.follower)
	parts := func() int {
		files := os.DirFS(string(l.hosts[l.follower].storage.Disk.SnapshotFiles()))
		found, _ := fs.Glob(files, "*/*/snapshot-part-*/*/*.receiving/*")
		return len(found)
	}
	eventually(t, "a part has arrived", func() bool { return parts() > 0 })
	disks.small.Store(l.follower)
	release()
	disks.awaitNoRoom(l)
	eventually(t, "the part is removed", func() bool { return parts() == 0 })
	disks.small.Store(0)
	l.awaitCaughtUp()
}

// TestReceivedStateWaitsForRoom fills the disk during an install, and restarts the host with the state lying there.
func TestReceivedStateWaitsForRoom(t *testing.T) { fleettest.Run(t, testReceivedStateWaitsForRoom) }

func testReceivedStateWaitsForRoom(t *testing.T) {
	f := newTestFleet(t, 2, 1)
	var disks fakeDisks
	var filled atomic.Bool
	f.tune = func(c *Config) {
		disks.tune(c)
		c.SnapshotEntries = 20
		c.Installer = hookedInstaller{before: func() {
			if !filled.Swap(true) {
				disks.small.Store(c.HostID)
			}
		}}
	}
	l := startLagging(f, 2)
	other := l.create(1, "other", 2, 1).Shards[0]
	l.stop(l.follower)
	l.publish(6, 1<<20)
	l.outrunLog()
	disks.free.Store(5 << 20)
	for range 2 {
		l.stop(l.follower)
		l.start(l.follower)
		disks.awaitNoRoom(l)
		l.enqueue(l.hosts[l.follower], other)
	}
	h := l.hosts[l.follower]
	eventually(t, "the replica rests", func() bool { return h.failures.CheckStart(l.shard) != nil })
	mu := hosttest.Field[sync.Mutex](h.failures, "mu")
	mu.Lock()
	*hosttest.Field[time.Time](h.failures, "stopped", l.shard, "until") = time.Time{} // the pause is over
	mu.Unlock()
	require.ErrorContains(t, h.failures.CheckStart(l.shard), "add space")
	disks.small.Store(0)
	l.awaitCaughtUp()
}

func TestMissedEntriesWaitForRoom(t *testing.T) { fleettest.Run(t, testMissedEntriesWaitForRoom) }

func testMissedEntriesWaitForRoom(t *testing.T) {
	f := newTestFleet(t, 2, 1)
	var disks fakeDisks
	f.tune = disks.tune
	l := startLagging(f, 2)
	l.stop(l.follower)
	l.publish(4, 1<<20)
	disks.small.Store(l.follower)
	disks.free.Store(6 << 20)
	l.start(l.follower)
	disks.awaitNoRoom(l)
	l.publish(5, 1)
	eventually(t, "the replica is open", func() bool { _, ok := l.hosts[l.follower].Reader(l.shard); return ok })
	reader, _ := l.hosts[l.follower].Reader(l.shard)
	require.Less(t, reader.Meta().Counters.Bytes, uint64(2<<20))
	disks.small.Store(0)
	l.awaitCaughtUp()
}

func TestStartOnFullDiskFreesTheReserve(t *testing.T) {
	fleettest.Run(t, testStartOnFullDiskFreesTheReserve)
}

func testStartOnFullDiskFreesTheReserve(t *testing.T) {
	f := newTestFleet(t, 2, 0)
	var disks fakeDisks
	f.tune = disks.tune
	disks.small.Store(1)
	path := filepath.Join(f.config(1).DataDir, datadir.ReserveFile)
	made := func() bool {
		info, err := os.Stat(path)
		return err == nil && info.Size() == 8<<20
	}
	disks.free.Store(60 << 20)
	f.start(1)
	eventually(t, "the reserve is made", made)
	f.stop(1)

	disks.free.Store(0)
	f.start(1)
	require.NoFileExists(t, path)
	require.True(t, hasEvent(disks.events, "reserve-used", 0))
	disks.free.Store(60 << 20)
	eventually(t, "the reserve is made again", made)
}

func TestFailedWriteOfChunkIsARefusal(t *testing.T) {
	cfg := Config{HostID: 1, DataDir: t.TempDir()}
	var disks fakeDisks
	disks.tune(&cfg)
	h := closedHost(t, cfg)
	spare := h.storage.Disk.Spare()
	var cause error
	take := h.transport.Receiver.Chunks(func(raftpb.Chunk) bool {
		panic(fmt.Sprintf("failed to save chunk: %v", cause))
	})
	chunk := raftpb.Chunk{ShardID: 7, From: 1, ReplicaID: 2, Index: 9, FileSize: 100}

	cause = syscall.ENOSPC
	require.False(t, take(chunk))
	require.True(t, hasEvent(disks.events, "no-room", 7))
	require.Equal(t, spare, h.storage.Disk.Spare(), "the promise has ended")

	cause, chunk.ChunkId = syscall.EIO, 1
	require.False(t, take(chunk), "the rest of the stream does not reach the engine")
	chunk.ChunkId = 0
	require.Panics(t, func() { take(chunk) }, "a broken disk still ends the host")
}

func TestNoReserve(t *testing.T) {
	for _, none := range []bool{false, true} {
		cfg := Config{HostID: 1, DataDir: t.TempDir(), NoReserve: none}
		cfg.diskUsage = func() (diskspace.Usage, error) { return diskspace.Usage{Total: 8 << 20, Free: 7 << 20}, nil }
		cfg.EnsureDefaults()
		h := newRaftHost(cfg)
		defer h.tasks.Stop()
		h.storage.Disk.KeepReserve(t.Context())
		_, err := os.Stat(filepath.Join(cfg.DataDir, datadir.ReserveFile))
		require.Equal(t, none, os.IsNotExist(err))
	}
}
