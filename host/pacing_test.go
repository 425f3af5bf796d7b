package host

import (
	"io"
	"sync/atomic"
	"testing"

	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/testtier"
	"github.com/tierq/tierq/queue"
)

// hookedInstaller calls a function before each pair that it loads.
type hookedInstaller struct {
	wholeStates
	before func()
}

func (i hookedInstaller) Load(
	r io.Reader, shard uint64, set func(k, v []byte) error, stop <-chan struct{},
) (uint64, error) {
	return i.wholeStates.Load(r, shard, func(k, v []byte) error {
		i.before()
		return set(k, v)
	}, stop)
}

func awaitMore(t *testing.T, what string, count *atomic.Int64, more int64) {
	t.Helper()
	want := count.Load() + more
	eventually(t, what, func() bool { return count.Load() >= want })
}

// TestStalledFollowerDoesNotStopPublishes writes more than the engine's memory limit past a stalled follower.
func TestStalledFollowerDoesNotStopPublishes(t *testing.T) {
	testtier.Integration(t, "a large input")
	for name, c := range map[string]struct {
		full     int
		installs bool
	}{"three full": {3, false}, "with a witness": {2, false}, "during an install": {2, true}} {
		fleettest.Case(t, name, func(t *testing.T) {
			f := newTestFleet(t, c.full, 3-c.full)
			var slow atomic.Uint64
			var stalled atomic.Bool
			var reports atomic.Int64
			wait, release := barrier(t)
			f.tune = func(cfg *Config) {
				stall := func() {
					if slow.Load() == cfg.HostID {
						stalled.Store(true)
						wait()
					}
				}
				if c.installs {
					cfg.SnapshotEntries, cfg.Installer = 40, hookedInstaller{before: stall}
				} else {
					cfg.OnApplied = func(uint64, queue.Applied) { stall() }
				}
				cfg.Faults = tap{message: func(from, _ uint64, m *raftpb.Message) {
					if from == slow.Load() && m.Type == raftpb.RateLimit {
						reports.Add(1)
					}
				}}
			}
			l := startLagging(f, uint32(c.full))
			l.stop(l.follower) // so that it does not lead when it stalls
			slow.Store(l.follower)
			if l.publish(1, 1); c.installs {
				l.outrunLog()
			}
			l.start(l.follower)
			eventually(t, "the follower stalls", stalled.Load)

			term := l.term()
			before, _ := l.writer.LogMarks(l.shard)
			l.publish(17, 4<<20)
			awaitMore(t, "the follower reports its memory", &reports, 3)
			l.publish(3, 1)

			after, _ := l.hosts[l.follower].LogMarks(l.shard)
			const perLeader = 13 // 32 MiB, a window, and what the follower does not know to be committed
			require.LessOrEqual(t, after.Last, before.Last+perLeader*(1+l.term()-term), "its memory is bounded")
			release()
			l.awaitCaughtUp()
		})
	}
}

// TestFollowerOverItsLimitDoesNotStopPublishes plays a follower of an older version, which takes all that it is sent
// and reports what it has not applied.
func TestFollowerOverItsLimitDoesNotStopPublishes(t *testing.T) {
	fleettest.Run(t, testFollowerOverItsLimitDoesNotStopPublishes)
}

func testFollowerOverItsLimitDoesNotStopPublishes(t *testing.T) {
	f := newTestFleet(t, 2, 1)
	var over atomic.Bool
	var reports atomic.Int64
	f.tune = func(c *Config) {
		c.Faults = tap{message: func(from, _ uint64, m *raftpb.Message) {
			if over.Load() && from != 3 && m.Type == raftpb.RateLimit {
				m.Hint = 100 << 20
				reports.Add(1)
			}
		}}
	}
	l := startLagging(f, 2)
	over.Store(true)
	awaitMore(t, "the follower reports its memory", &reports, 2)
	l.writer = l.leader(l.shard)
	l.follower = 3 - l.writer.HostID()
	l.publish(10, 100)
	over.Store(false)
	l.awaitCaughtUp()
}

// TestSlowLinkCarriesEntriesOnce catches up over a link that carries 256 KiB of entries per heartbeat. If heartbeats
// waited behind entries, the link would carry nothing.
func TestSlowLinkCarriesEntriesOnce(t *testing.T) {
	fleettest.Run(t, testSlowLinkCarriesEntriesOnce)
}

func testSlowLinkCarriesEntriesOnce(t *testing.T) {
	f := newTestFleet(t, 2, 1)
	var slow, sent atomic.Uint64
	beats := make(chan struct{}, 1)
	f.tune = func(c *Config) {
		c.Faults = tap{message: func(_, to uint64, m *raftpb.Message) {
			if to != slow.Load() {
				return
			}
			if m.Type == raftpb.Heartbeat {
				select {
				case beats <- struct{}{}:
				default:
				}
			}
			bytes := raftpb.GetEntrySliceSize(m.Entries)
			for sent.Add(bytes); bytes > 0; bytes -= min(bytes, 256<<10) {
				select {
				case <-beats:
				case <-t.Context().Done():
				}
			}
		}}
	}
	l := startLagging(f, 2)
	l.stop(l.follower)
	l.publish(1, 1)
	l.publish(100, 100<<10)
	slow.Store(l.follower)
	l.start(l.follower)
	l.awaitCaughtUp()
	reader, _ := l.writer.Reader(l.shard)
	require.Less(t, float64(sent.Load())/float64(reader.Meta().Counters.Bytes), 1.3)
}

// TestWholeStateIsSentOnce writes several logs' worth of entries while a whole state is on its way.
func TestWholeStateIsSentOnce(t *testing.T) { fleettest.Run(t, testWholeStateIsSentOnce) }

func testWholeStateIsSentOnce(t *testing.T) {
	f := newTestFleet(t, 2, 1)
	var states atomic.Uint64
	wait, release := barrier(t)
	f.tune = func(c *Config) {
		c.SnapshotEntries, c.LowSpaceBytes = 20, 1<<20
		c.Faults = tap{chunk: func(c *raftpb.Chunk) {
			if c.ChunkId == 0 {
				states.Add(1)
				wait()
			}
		}}
	}
	l := startLagging(f, 2)
	l.stop(l.follower)
	l.outrunLog()
	term := l.term()
	l.start(l.follower)
	eventually(t, "a state is on its way", func() bool { return states.Load() > 0 })
	l.publish(60, 1)
	release()
	l.awaitCaughtUp()
	require.LessOrEqual(t, states.Load(), 1+l.term()-term)
}
