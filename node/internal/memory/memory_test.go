package memory

import (
	"context"
	"math"
	"runtime"
	"runtime/debug"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestLeastLimitCounts(t *testing.T) {
	env, machine := Limit{math.MaxInt64, FromEnv}, Limit{8 << 30, FromMachine}
	require.Equal(t, machine, least(env, machine, Limit{0, FromCgroup}))
	require.Equal(t, "512 MiB (cgroup)", least(env, machine, Limit{512 * mib, FromCgroup}).String())
	require.Equal(t, FromEnv, least(Limit{400 * mib, FromEnv}, machine, Limit{512 * mib, FromCgroup}).Source)
	require.Zero(t, least(env))

	require.Equal(t, Limit{1 << 40, FromKey}, Find(1<<40), "the key wins, also above the machine's memory")
	require.NotZero(t, Find(0).Bytes)
}

func TestSizesFollowTheLimit(t *testing.T) {
	require.Equal(t, Plan{
		MemTable: 64 * mib, BlockCache: 64 * mib, LogCache: 64 * mib, LogIndex: 40 * mib, Replication: 256 * mib,
		DedupFilters: 64 * mib, Requests: 256 * mib, TenantRequests: 64 * mib, StreamWindow: mib,
		Merge: 64 * mib, StateWorkers: 64,
	}, PlanFor(Limit{}))
	require.Equal(t, PlanFor(Limit{}), PlanFor(Limit{Bytes: 8 << 30}))
	require.Equal(t, PlanFor(Limit{Bytes: LeastBytes}), PlanFor(Limit{Bytes: 1}))
	for limit, want := range map[uint64]int64{256: 8, 512: 16, 768: 32, 1024: 48, 1280: 64, 1536: 64} {
		require.Equal(t, want*mib, PlanFor(Limit{Bytes: limit * mib}).MemTable, "the memtable at %d MiB", limit)
	}

	for limit, want := range map[uint64]int{128: 8, 512: 8, 768: 12, 1024: 0} {
		require.Equal(t, want*mib, PlanFor(Limit{Bytes: limit * mib}).Oversize, "oversize at %d MiB", limit)
	}

	// The caches and the budgets, with ten copies of each request at one gate, stay below the brake.
	for _, bytes := range []uint64{LeastBytes, 512 * mib, 768 * mib, 1 << 30, 1280 * mib, 3 << 30, 8 << 30} {
		l := Limit{Bytes: bytes}
		p := PlanFor(l)
		sum := p.BlockCache + 3*p.MemTable + p.LogCache + p.LogIndex + p.Replication + p.DedupFilters +
			int64(p.Requests)*3/4*10 + int64(p.Requests)*3
		require.Less(t, uint64(sum), l.LowBytes(), "%v", l)
	}
}

func TestGoLimit(t *testing.T) {
	limitWith := func(l Limit) int64 {
		p := Manage(NewGauge(l), 0, 0)
		ended, end := context.WithCancel(t.Context())
		end()
		defer p.Run(ended, nil)
		p.goLimit = 0
		p.limitGo(usage{outside: 300 * mib, code: 60 * mib})
		return debug.SetMemoryLimit(-1)
	}
	given := givenGoLimit()
	require.Equal(t, min(given, 3000*mib), limitWith(Limit{4000 * mib, FromCgroup}))
	require.Equal(t, given, limitWith(Limit{4000 * mib, FromEnv}), "GOMEMLIMIT stays as it was given")
}

func TestGauge(t *testing.T) {
	g, now := NewGauge(Limit{Bytes: 1000}), time.Now()
	isLowAt := func(used uint64, later time.Duration) bool {
		now = now.Add(later)
		g.Observe(used, now)
		return g.IsLow()
	}
	require.False(t, isLowAt(700, 0))
	require.True(t, isLowAt(701, 0))
	require.True(t, isLowAt(650, time.Second))
	require.False(t, isLowAt(599, 0))
	require.False(t, isLowAt(650, 0))
	require.True(t, isLowAt(900, 0))
	require.False(t, isLowAt(650, settleTime), "a steady use between the lines must not refuse for ever")
	require.EqualValues(t, 2, g.Times())
	require.False(t, (*Gauge)(nil).IsLow())
}

func TestGaugeFollowsTheHeap(t *testing.T) {
	ballast := make([]byte, 1<<30) // It is never written, and so takes no memory.
	g, changed := NewGauge(Limit{1 << 30, FromEnv}), make(chan bool, 2)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { Manage(g, 0, 0).Run(t.Context(), func() { changed <- g.IsLow() }) })
	runtime.GC()
	require.True(t, <-changed)
	runtime.KeepAlive(ballast)
	require.False(t, <-changed, "an idle process is collected too")
}
