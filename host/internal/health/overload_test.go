package health

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOverloadDetector(t *testing.T) {
	const ms, s = time.Millisecond, time.Second
	var d OverloadDetector
	for now := s; now < 10*s; now += 200 * ms {
		require.False(t, d.Take(now, 99*ms), "rounds that are a little late")
	}
	require.False(t, d.Take(70*s, 60*s), "one long pause")
	for now := 73 * s; now < 90*s; now += 3 * s {
		require.False(t, d.Take(now, 500*ms), "rare late rounds")
	}
	require.Equal(t, 2*s, d.EngineWait(90*s, 2*s))

	require.False(t, d.Take(100*s, 100*ms))
	require.False(t, d.Take(101*s, 100*ms))
	require.True(t, d.Take(105*s, 100*ms))
	require.Zero(t, d.EngineWait(105*s, 2*s))
	require.Equal(t, 7*s, d.EngineWait(105*s, 10*s), "an engine that hangs is still found")

	require.True(t, d.Take(119*s, 300*ms))
	require.False(t, d.Take(120*s, 0), "a single late round does not prolong the overload")
	require.Equal(t, 2*s, d.EngineWait(120*s, 2*s))
}
