package host

import (
	"sync/atomic"
	"testing"

	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/internal/fleettest"
)

func hasEvent(ring *event.Ring, name string, shard uint64) bool {
	found, _ := ring.Since(0, 1, func(e *event.Event) bool { return e.Name == name && e.Shard == shard })
	return len(found) > 0
}

// TestStateIsNotSentWithoutRoom restarts a follower with a low-space line above its whole disk.
func TestStateIsNotSentWithoutRoom(t *testing.T) { fleettest.Run(t, testStateIsNotSentWithoutRoom) }

func testStateIsNotSentWithoutRoom(t *testing.T) {
	f := newTestFleet(t, 2, 1)
	var chunks atomic.Int64
	var returning atomic.Uint64
	ring, line := event.NewRing(1000), uint64(1<<20)
	wait, release := barrier(t)
	f.tune = func(c *Config) {
		c.SnapshotEntries, c.LowSpaceBytes, c.Logger = 20, line, ring.Watch(zap.NewNop())
		c.Faults = tap{chunk: func(*raftpb.Chunk) { chunks.Add(1) }, message: func(from, _ uint64, _ *raftpb.Message) {
			if from == returning.Load() {
				wait()
			}
		}}
	}
	l := startLagging(f, 2)
	l.stop(l.follower)
	l.publish(5, 1<<20)
	l.outrunLog()

	line = 1 << 59
	returning.Store(l.follower)
	l.start(l.follower)
	eventually(t, "the follower has reported", func() bool { return l.writer.LowSpace(l.shard) == l.follower })
	release()
	eventually(t, "the leader decides", func() bool { return hasEvent(ring, "no-room", l.shard) || chunks.Load() > 0 })
	l.publish(5, 1)
	require.Zero(t, chunks.Load())

	l.stop(l.follower)
	line = 1 << 20
	l.start(l.follower)
	l.awaitCaughtUp()
}
