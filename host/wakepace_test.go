package host

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
)

func TestWakesSlowDownWithTheHost(t *testing.T) {
	const ms = time.Millisecond
	require.Zero(t, wakePause(time.Second, 2*leastCrowd), "a host with few replicas never waits")
	require.Zero(t, wakePause(250*ms, crowd))
	require.Equal(t, 1500*ms, wakePause(500*ms, crowd/2), "a starved host")
	require.Equal(t, 30*ms, wakePause(10*ms, 2*crowd))
	require.Equal(t, 4800*ms, wakePause(400*ms, 2*crowd), "slow wakes let 7 a second in")
	require.Equal(t, 10*time.Second, wakePause(itemTimeout, 100*crowd))
}

func TestCrowdShrinksAsWakesBecomeFrequent(t *testing.T) {
	for wakeRate, want := range map[float64]int{0: crowd, 4: crowd, 16: 64, 32: leastCrowd, 500: leastCrowd} {
		require.Equal(t, want, crowdAt(wakeRate))
	}
}

// wakesBy counts the wakes that end in each of some seconds while the line is never empty.
func wakesBy(seconds, running int, takes func(since time.Duration) time.Duration) []int64 {
	var p wakePacer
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
		for _, running := range []int{crowd / 2, 2 * crowd} {
			counts := wakesBy(5, running, func(since time.Duration) time.Duration {
				if since/time.Second == 1 {
					return 2*time.Second - since + quick
				}
				return quick
			})
			require.Positive(t, counts[2])
			require.InEpsilon(t, counts[0], counts[3], 0.1, "%d run: %v", running, counts)
		}

		counts := wakesBy(20, crowd/2, func(time.Duration) time.Duration { return time.Second })
		var all int64
		for _, n := range counts {
			require.LessOrEqual(t, n, int64(wakesAtOnce))
			all += n
		}
		require.LessOrEqual(t, all, int64(20*5), "a host that stays slow: %v", counts)
	})
}
