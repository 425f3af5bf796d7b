package client

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/code"
)

func TestThrottleWidensWithEachStoredRequest(t *testing.T) {
	const most = 3
	var th throttle
	th.hear(code.New(code.NoLeader, ""))
	require.True(t, th.allows(most))
	th.hear(code.New(code.Backpressure, ""))
	for window := 1; window <= most; window++ {
		require.True(t, th.allows(window-1))
		require.False(t, th.allows(window))
		th.widen(most)
	}
	require.True(t, th.allows(most))
}

func TestRetryPause(t *testing.T) {
	const ms = time.Millisecond
	for _, row := range []struct {
		code        code.Code
		askedMs     uint32
		n           int
		least, most time.Duration
	}{
		{code.Backpressure, 0, 0, ms, 50 * ms},
		{code.Backpressure, 100, 0, 100 * ms, 125 * ms},
		{code.Backpressure, 100, 3, 100 * ms, 800 * ms},
		{code.Backpressure, 100, 99, 100 * ms, 2000 * ms},
		{code.RateLimited, 60_000, 29, 60_000 * ms, 60_500 * ms},
		{code.NoLeader, 100, 99, 100 * ms, electionPause},
		{code.ReadOnlyDegraded, 200, 99, 200 * ms, electionPause},
	} {
		for draw, want := range []time.Duration{row.least, row.most} {
			c := &Client{opts: Options{RetryBase: 50 * ms, RetryCap: 2000 * ms}}
			c.opts.Rand = func() float64 { return float64(draw) }
			refusal := &code.Error{Code: row.code, RetryAfterMs: row.askedMs}
			require.Equal(t, want, c.retryPause(row.n, refusal), "%+v", row)
		}
	}
}
