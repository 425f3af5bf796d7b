package peer

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/tierq/tierq/internal/bootclock"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/memnet"
	"github.com/tierq/tierq/internal/network"
)

// The peers are at different distances, so that one is always still answering when another has answered.
func TestEarlyReportsCauseNoFurtherOnes(t *testing.T) {
	fleettest.RunOnNet(t, func(t *testing.T, net *memnet.Net) {
		const interval, intervals = 300 * time.Millisecond, 20
		address := func(id uint64) (string, bool) { return fmt.Sprint("127.0.0.1:", id), true }
		start := func(id uint64, others ...uint64) *testHost {
			at, _ := address(id)
			l, err := network.Listen(at)
			require.NoError(t, err)
			h := &testHost{id: id, others: others}
			h.fleet.Store("f")
			h.Peers = New(Config{
				HostID: id, Listener: l, Backend: h, Logger: zap.NewNop(), Fleet: func() string { return "f" },
				Address: address, Interval: interval, Silence: time.Second, Boot: bootclock.Now, Wall: time.Now,
			})
			t.Cleanup(func() { require.NoError(t, h.Close()) })
			h.Start()
			return h
		}
		var peers []*testHost
		for i, ms := range []time.Duration{7, 11, 13, 17} {
			net.SetDelay(memnet.Link{Port: uint16(i + 2)}, ms*time.Millisecond)
			peers = append(peers, start(uint64(i+2), 1))
		}
		h := start(1, 2, 3, 4, 5)

		time.Sleep(interval / 2)
		h.ReportSoon()
		time.Sleep(time.Millisecond)
		h.report(ShardReport{Shard: 9})
		h.ReportSoon()
		time.Sleep(interval / 4)
		for _, p := range peers {
			_, told := p.Reported(1, 9)
			require.True(t, told, "host %d was busy, and gets the news before the interval ends", p.id)
		}

		time.Sleep(intervals * interval)
		h.Peers.mu.Lock()
		defer h.Peers.mu.Unlock()
		for _, p := range peers {
			require.EqualValues(t, 1+2+intervals, h.Peers.others[p.id].sent, "the first, two early ones, and the ticks")
		}
	})
}

func TestHostsThatLearnTheirFleetInTurnExchangeVersionsAtOnce(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		early, late := newPairWith(t, func(c *Config) { c.Interval = time.Hour })
		late.fleet.Store("")
		late.Start()
		early.Start()
		eventually(t, "the first report is refused", func() bool {
			early.Peers.mu.Lock()
			defer early.Peers.mu.Unlock()
			o := early.Peers.otherLocked(late.id)
			return o.sent == 1 && !o.busy
		})
		require.Zero(t, late.CommandLevel(early.id))

		late.fleet.Store("f")
		late.ReportSoon()
		eventually(t, "each knows the other's level", func() bool {
			return early.CommandLevel(late.id) == 7 && late.CommandLevel(early.id) == 7
		})
	})
}
