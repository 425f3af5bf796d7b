package host

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/diskspace"
	"github.com/tierq/tierq/host/internal/hosttest"
	"github.com/tierq/tierq/host/internal/logpin"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/internal/fleettest"
)

func awaitLogBelow(t *testing.T, h *RaftHost, bytes int64) {
	t.Helper()
	eventually(t, fmt.Sprintf("the log of host %d has at most %d bytes", h.HostID(), bytes), func() bool {
		return h.engine.RaftLog().Sizes().LiveBytes <= bytes
	})
}

// TestLogIsCutByBytes writes far fewer entries than SnapshotEntries.
func TestLogIsCutByBytes(t *testing.T) { fleettest.Run(t, testLogIsCutByBytes) }

func testLogIsCutByBytes(t *testing.T) {
	const bound = 16 << 20
	f := newTestFleet(t, 2, 1)
	events := event.NewRing(1000)
	f.tune = func(c *Config) { c.MaxLogBytes, c.Logger = bound, events.Watch(zap.NewNop()) }
	l := startLagging(f, 2)
	l.publish(12, 1<<20)
	l.publish(1, 4<<20) // the last entry alone is above the limit
	for _, h := range f.full(l.shard) {
		awaitLogBelow(t, h, bound/4+64<<10)
	}
	l.awaitCaughtUp()

	l.stop(l.follower)
	l.publish(3, 1<<20)
	l.start(l.follower)
	l.awaitCaughtUp()
	require.False(t, hasEvent(events, "snapshot-received", l.shard), "a short absence costs no state")

	l.stop(l.follower)
	l.publish(20, 1<<20)
	awaitLogBelow(t, l.writer, bound/2+64<<10)
	eventually(t, "the files follow", func() bool {
		return l.writer.engine.RaftLog().Sizes().FileBytes <= 2*bound
	})
	l.start(l.follower)
	l.awaitCaughtUp()
}

// TestLowDiskCutsASleepingLog cuts the tail that an earlier cut has kept, after a restart and without any traffic.
func TestLowDiskCutsASleepingLog(t *testing.T) { fleettest.Run(t, testLowDiskCutsASleepingLog) }

func testLowDiskCutsASleepingLog(t *testing.T) {
	const bound = 64 << 20
	f := newTestFleet(t, 2, 1)
	line := uint64(1)
	f.tune = func(c *Config) {
		c.MaxLogBytes, c.LowSpaceBytes, c.ProposeTimeout = bound, line, time.Second
		c.diskUsage = func() (diskspace.Usage, error) { return diskspace.Usage{Free: 1 << 63, Total: 1 << 63}, nil }
	}
	l := startLagging(f, 2)
	l.publish(17, 1<<20)
	for _, h := range f.full(l.shard) {
		awaitLogBelow(t, h, bound/4)
		require.Greater(t, h.engine.RaftLog().Sizes().LiveBytes, int64(2<<20), "a tail is kept")
	}
	f.sleeps(l.shard)
	setLowDisk(l.writer, true)
	awaitLogBelow(t, l.writer, bound/128)

	line = 1 << 62
	l.stop(l.follower)
	l.start(l.follower)
	awaitLogBelow(t, l.hosts[l.follower], bound/128)
}

// TestDisputedSideBehindACutByBytes lacks only a few entries. It must not serve, or no leader would send it a state.
func TestDisputedSideBehindACutByBytes(t *testing.T) {
	fleettest.Run(t, testDisputedSideBehindACutByBytes)
}

func testDisputedSideBehindACutByBytes(t *testing.T) {
	f := newTestFleet(t, 2, 1)
	f.tune = func(c *Config) { c.MaxLogBytes = LeastLogBytes }
	l := startLagging(f, 2)
	for _, hostID := range []uint64{1, 2} {
		require.NoError(t, f.hosts[hostID].Dispute(l.shard, l.id(hostID), 7, l.id(l.writer.HostID())))
	}
	away := l.id(l.follower)
	l.stop(l.follower)
	require.NoError(t, l.writer.Dispute(l.shard, l.id(l.writer.HostID()), 8, away))
	l.publish(4, 1<<20)
	awaitLogBelow(t, l.writer, LeastLogBytes/2)
	l.start(l.follower)
	l.awaitCaughtUp()
	l.awaitLeaderAt(l.follower)
}

// TestFetchHoldsOnlyAShareOfTheLog reports a fetch that always gets on, and never ends.
func TestFetchHoldsOnlyAShareOfTheLog(t *testing.T) {
	fleettest.Run(t, testFetchHoldsOnlyAShareOfTheLog)
}

func testFetchHoldsOnlyAShareOfTheLog(t *testing.T) {
	const bound = 16 << 20
	f := newTestFleet(t, 2, 1)
	f.tune = func(c *Config) { c.MaxLogBytes = bound }
	f.beforeStart = func(h *RaftHost) { pinsOf(h).Lapse = time.Hour }
	l := startLagging(f, 2)
	fetch := peer.FetchReport{Host: l.follower, Shard: l.shard, Replica: 99}
	state := func() logpin.State {
		fetch.Steps++
		l.writer.catchUp.UpdatePins([]peer.FetchReport{fetch})
		return pinsOf(l.writer).Of(logpin.Key{Shard: fetch.Shard, Replica: fetch.Replica})
	}
	for range 11 {
		require.True(t, state().Held)
		l.publish(1, 1<<20)
	}
	require.Greater(t, l.writer.engine.RaftLog().Sizes().LiveBytes, int64(11<<20), "a held log is not cut")
	l.publish(1, 1<<20)
	require.ErrorContains(t, state().Refused, "no room for a longer log")
	awaitLogBelow(t, l.writer, bound/4)
}

func TestCatalogLogIsCutByBytes(t *testing.T) { fleettest.Run(t, testCatalogLogIsCutByBytes) }

func testCatalogLogIsCutByBytes(t *testing.T) {
	f := newTestFleet(t, 2, 1)
	f.tune = func(c *Config) { c.MaxLogBytes = LeastLogBytes }
	l := startLagging(f, 2)
	q, _ := l.writer.Catalog().QueueOfShard(l.shard)
	f.stop(l.follower)
	labels := map[string]string{}
	for version := range uint64(40) { // 3.4 MiB
		for key := range 11 {
			labels[fmt.Sprint(key)] = strings.Repeat(fmt.Sprint(version%10), catalog.MaxLabelValueBytes)
		}
		f.change(&catalog.SetLabels{QueueID: q.ID, Version: version, Labels: catalog.NewLabelSet(labels)})
	}
	awaitLogBelow(t, l.writer, LeastLogBytes/4+128<<10)
	f.start(l.follower)
	eventually(t, "the host that was away has the catalog", func() bool {
		got, _ := f.hosts[l.follower].Catalog().QueueOfShard(l.shard)
		return got.LabelsVersion == 40
	})
}

func pinsOf(h *RaftHost) *logpin.Table { return *hosttest.Field[*logpin.Table](h.catchUp, "pins") }
