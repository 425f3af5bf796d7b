package coalesce

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
)

// host is a beat on a machine whose load the test sets, in percent.
type host struct {
	*Beat
	busy atomic.Int64
}

func newHost() *host {
	h, total := new(host), Times{}
	h.Beat = New(func() Times {
		total.Machine++
		total.MachineIdle += 1 - float64(h.busy.Load())/100
		return total
	})
	return h
}

// periods returns the period in milliseconds after each of some windows.
func (h *host) periods(windows, producers, busy int) (ms []int64) {
	h.busy.Store(int64(busy))
	for range windows {
		for i := range 10 * producers {
			h.Saw(uint64(i%producers + 1))
		}
		<-time.After(window)
		synctest.Wait()
		ms = append(ms, h.Period().Milliseconds())
	}
	return ms
}

func TestBeatsOnlyWhenShortOfCPUWithManyProducers(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newHost()
		require.Equal(t, []int64{0, 0, 0}, h.periods(3, 48, 100), "few producers")
		require.Equal(t, []int64{0, 0, 0}, h.periods(3, 1000, 50), "CPU to spare")
		require.Zero(t, h.Until())
		require.Equal(t, []int64{5, 10, 20, 40, 40}, h.periods(5, 1000, 100))
		require.Equal(t, []int64{40, 40}, h.periods(2, 1000, 80))
		require.Equal(t, []int64{20, 10, 5, 0, 0}, h.periods(5, 1000, 50))
		require.Equal(t, []int64{5, 10}, h.periods(2, 1000, 100))
		require.Equal(t, []int64{0}, h.periods(1, 1, 100), "the crowd has left")
		require.False(t, h.watching.Load(), "an idle host has no timer")
	})
}

func TestHostsMeetAtMultiplesOfWallTime(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		for period := shortest; period <= longest; period *= 2 {
			b := New(nil)
			b.period.Store(int64(period))
			<-time.After(1234 * time.Microsecond)
			require.Zero(t, time.Now().Add(b.Until()).UnixNano()%int64(period))
			require.LessOrEqual(t, b.Until(), period)
			require.Zero(t, longest%period)
			require.Zero(t, time.Now().Add(b.UntilBar()).UnixNano()%int64(4*period))
		}
	})
}

func TestBusyShare(t *testing.T) {
	was := Times{Process: 1, Elapsed: 10, Cores: 1, MachineIdle: 50, Machine: 100}
	require.InDelta(t, 0.9, Times{1.9, 11, 1, 59, 110}.busySince(was), 1e-9, "a full container on an idle machine")
	require.InDelta(t, 0.9, Times{1.1, 11, 1, 51, 110}.busySince(was), 1e-9, "a machine that others fill")
	require.InDelta(t, 0.5, Times{1.5, 11, 1, 0, 0}.busySince(was), 1e-9, "a system that does not tell")
	require.InDelta(t, 1, Times{1.5, 11, 0.5, 59, 110}.busySince(was), 1e-9, "a container resized to half a core")
	require.Zero(t, was.busySince(was))
	now := SystemTimes()
	require.Positive(t, now.Elapsed*now.Cores)
	require.LessOrEqual(t, now.MachineIdle, now.Machine)
}
