package coldstart

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
)

func TestWakesSlowDownWithTheHost(t *testing.T) {
	const ms = time.Millisecond
	require.Zero(t, wakePause(time.Second, 2*MinSoftLimit), "a host with few replicas never waits")
	require.Zero(t, wakePause(250*ms, SoftLimit))
	require.Equal(t, 1500*ms, wakePause(500*ms, SoftLimit/2), "a starved host")
	require.Equal(t, 30*ms, wakePause(10*ms, 2*SoftLimit))
	require.Equal(t, 4800*ms, wakePause(400*ms, 2*SoftLimit), "slow wakes let 7 a second in")
	require.Equal(t, 10*time.Second, wakePause(startTimeout, 100*SoftLimit))
}

// wakesBy counts the wakes that end in each of some seconds while the line is never empty.
func wakesBy(seconds, running int, takes func(since time.Duration) time.Duration) []int64 {
	var p wakeLimiter
	slots, ended, began := make(chan struct{}, wakesAtOnce), make([]atomic.Int64, 2*seconds), time.Now()
	for end := time.After(time.Duration(seconds) * time.Second); end != nil; {
		select {
		case slots <- struct{}{}:
			done := p.begin(func() { <-slots })
			time.AfterFunc(takes(time.Since(began)), func() {
				ended[time.Since(began)/time.Second].Add(1)
				done(running)
			})
		case <-end:
			end = nil
		}
	}
	<-time.After(time.Minute)
	counts := make([]int64, seconds)
	for i := range counts {
		counts[i] = ended[i].Load()
	}
	return counts
}

func TestWakesGoOnAfterAStall(t *testing.T) {
	const quick = 20 * time.Millisecond
	faketime.Test(t, func(t *testing.T) {
		for _, running := range []int{SoftLimit / 2, 2 * SoftLimit} {
			counts := wakesBy(5, running, func(since time.Duration) time.Duration {
				if since/time.Second == 1 {
					return 2*time.Second - since + quick
				}
				return quick
			})
			require.Positive(t, counts[2])
			require.InEpsilon(t, counts[0], counts[3], 0.1, "%d run: %v", running, counts)
		}

		counts := wakesBy(20, SoftLimit/2, func(time.Duration) time.Duration { return time.Second })
		var all int64
		for _, n := range counts {
			require.LessOrEqual(t, n, int64(wakesAtOnce))
			all += n
		}
		require.LessOrEqual(t, all, int64(20*5), "a host that stays slow: %v", counts)
	})
}
