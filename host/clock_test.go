package host

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
)

func TestAheadIsNoJump(t *testing.T) {
	var boot, ahead time.Duration
	c := newClock(func() time.Time { return time.UnixMilli(1000).Add(boot) }, func() time.Duration { return boot },
		func() []time.Duration { return nil })
	c.ahead = func() time.Duration { return ahead }
	leases := c.LeaseClock()

	boot, ahead = 2*wallInterval, 5*wallStep
	now, err := c.Wall()
	require.NoError(t, err)
	require.Equal(t, queue.Stamp(1000+(boot+ahead).Milliseconds()), now)
	require.Equal(t, boot+ahead, leases())
	require.Equal(t, boot, c.Boot(), "the watch over quorums must not see the step")
}
