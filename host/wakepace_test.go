package host

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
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
