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
	"github.com/tierq/tierq/host/internal/logpin"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/internal/fleettest"
)

func TestLogBoundFollowsTheDisk(t *testing.T) {
	for _, c := range []struct{ configured, disk, bound, segment uint64 }{
		{0, 0, 2 << 30, 64 << 20},
		{0, 1 << 40, 2 << 30, 64 << 20},
		{0, 3 << 30, 384 << 20, 16 << 20},
		{0, 16 << 20, 4 << 20, 1 << 20},
		{64 << 20, 1 << 40, 64 << 20, 4 << 20},
		{1<<64 - 1, 0, 1 << 60, 64 << 20},
	} {
		b := newLogBound(c.configured, c.disk)
		require.EqualValues(t, c.bound, b, "%+v", c)
		require.EqualValues(t, c.segment, b.segmentBytes(), "%+v", c)
	}
}

func TestHostUnderTrafficIsNotQuiet(t *testing.T) {
	const growth = 1000 * 256 * 10 // 1,000 small messages a second
	for _, bound := range []logBound{LeastLogBytes, defaultLogBytes, 1 << 60} {
		require.Less(t, bound.quietBytes(), int64(growth), bound)
		require.GreaterOrEqual(t, bound.quietBytes(), int64(64<<10), "the chores of an idle host add entries too")
	}
}

func TestPlanOfCuts(t *testing.T) {
	const bound, mib = logBound(1024 << 20), 1 << 20
	// An entry has 1 MiB, so a log's bytes at a depth are also its index there.
	log := func(shard uint64, nobody, away, running int64) shardLog {
		return shardLog{shard, [...]uint64{uint64(nobody), uint64(away), uint64(running)},
			[...]int64{nobody * mib, away * mib, running * mib}}
	}
	busy, quiet, low := bound.limits(0, false, false), bound.limits(0, true, false), bound.limits(0, false, true)
	for name, c := range map[string]struct {
		limits logLimits
		logs   []shardLog
		want   []plannedCut
	}{
		"below the limit":   {busy, []shardLog{log(2, 256, 256, 256)}, nil},
		"above the limit":   {busy, []shardLog{log(2, 512, 512, 512)}, []plannedCut{{2, 512, 448 * mib}}},
		"a replica is away": {busy, []shardLog{log(2, 0, 512, 512)}, nil},
		"away for too long": {busy, []shardLog{log(2, 0, 1024, 1024)}, []plannedCut{{2, 1024, 896 * mib}}},
		"one catches up":    {busy, []shardLog{log(2, 0, 0, 1024)}, nil},
		"too slowly":        {busy, []shardLog{log(2, 0, 0, 2048)}, []plannedCut{{2, 2048, 1792 * mib}}},
		"beside held logs": {bound.limits(512*mib, false, false), []shardLog{log(2, 0, 0, 1024)},
			[]plannedCut{{2, 1024, 896 * mib}}},
		"a small log is spared": {busy, []shardLog{log(2, 16, 16, 16), log(3, 496, 496, 496)},
			[]plannedCut{{3, 496, 434 * mib}}},
		"a waiting log costs the others no cuts": {busy, []shardLog{log(2, 0, 0, 700), log(3, 99, 99, 99)}, nil},

		"quiet":                    {quiet, []shardLog{log(2, 64, 64, 64)}, []plannedCut{{2, 64, 60 * mib}}},
		"quiet, a replica away":    {quiet, []shardLog{log(2, 0, 500, 500)}, nil},
		"low disk":                 {low, []shardLog{log(2, 16, 16, 16)}, []plannedCut{{2, 16, 14 * mib}}},
		"low disk, a replica away": {low, []shardLog{log(2, 0, 128, 128)}, []plannedCut{{2, 128, 112 * mib}}},
	} {
		require.Equal(t, c.want, c.limits.plan(c.logs), name)
	}

	many := make([]shardLog, 1000)
	for i := range many {
		many[i] = shardLog{shard: uint64(i), bytes: [...]int64{200 << 10, 200 << 10, 200 << 10}}
	}
	require.Empty(t, quiet.plan(many), "a quiet host takes no snapshots for small gains")
	many = append(many, many...)
	left := int64(len(many)) * 200 << 10
	for _, c := range busy.plan(many) {
		left -= c.bytes
	}
	require.Less(t, left, int64(bound)/8, "many small logs count together")
}

func awaitLogBelow(t *testing.T, h *RaftHost, bytes int64) {
	t.Helper()
	eventually(t, fmt.Sprintf("the log of host %d has at most %d bytes", h.HostID(), bytes), func() bool {
		return h.engine.raftLog.Load().Sizes().LiveBytes <= bytes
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
		return l.writer.engine.raftLog.Load().Sizes().FileBytes <= 2*bound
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
		require.Greater(t, h.engine.raftLog.Load().Sizes().LiveBytes, int64(2<<20), "a tail is kept")
	}
	f.sleeps(l.shard)
	l.writer.storage.disk.low.Store(true)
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
	f.beforeStart = func(h *RaftHost) { h.catchUp.holds.Lapse = time.Hour }
	l := startLagging(f, 2)
	fetch := peer.FetchReport{Host: l.follower, Shard: l.shard, Replica: 99}
	state := func() logpin.State {
		fetch.Steps++
		l.writer.catchUp.updateHolds([]peer.FetchReport{fetch})
		return l.writer.catchUp.holds.Of(logpin.Key{Shard: fetch.Shard, Replica: fetch.Replica})
	}
	for range 11 {
		require.True(t, state().Held)
		l.publish(1, 1<<20)
	}
	require.Greater(t, l.writer.engine.raftLog.Load().Sizes().LiveBytes, int64(11<<20), "a held log is not cut")
	l.publish(1, 1<<20)
	require.ErrorIs(t, state().Refused, logpin.ErrSpace)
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
