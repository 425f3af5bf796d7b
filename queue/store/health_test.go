package store

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestHealthAnswersWhileTheDiskHangs(t *testing.T) {
	t.Parallel()
	s, _, resume := stalledStore(t)
	await := func(ok func(Health) bool) {
		t.Helper()
		require.Eventually(t, func() bool { return ok(s.Health()) }, time.Minute, 10*time.Millisecond)
	}
	await(func(h Health) bool { return h.Stalled && h.Flushing > 0 })
	during := s.Health().StalledTotal
	await(func(h Health) bool { return h.StalledTotal > during })
	resume()
	await(func(h Health) bool { return !h.Stalled && h.Flushing == 0 && h.L0Sublevels > 0 })
	require.NoError(t, s.Close())
	require.Greater(t, s.Health().StalledTotal, during)
}

func TestHealthSaysHowLongTheLevelsWait(t *testing.T) {
	t.Parallel()
	s, _, resume := stalledStore(t)
	waits := func() bool { return s.Health().LevelsWait >= levelsPatience }
	require.Eventually(t, waits, time.Minute, 10*time.Millisecond)
	resume()
	require.Eventually(t, func() bool { return s.Health().LevelsWait == 0 }, time.Minute, 10*time.Millisecond)
}
