package clock

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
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

// testClock is a host's clocks, in the test's hands.
type testClock struct {
	wall, boot atomic.Int64 // ms
	offsets    []time.Duration
}

func (c *testClock) clock() *Clock {
	return newClock(
		func() time.Time { return time.UnixMilli(c.wall.Load()) },
		func() time.Duration { return time.Duration(c.boot.Load()) * time.Millisecond },
		func() []time.Duration { return c.offsets },
	)
}

func (c *testClock) advance(d time.Duration) {
	c.wall.Add(d.Milliseconds())
	c.boot.Add(d.Milliseconds())
}

func TestClock(t *testing.T) {
	c := &testClock{}
	c.wall.Store(1_000_000)
	clock := c.clock()
	wall := func() queue.Stamp {
		t.Helper()
		s, err := clock.Wall()
		require.NoError(t, err)
		return s
	}
	skewed := func() {
		t.Helper()
		_, err := clock.Wall()
		require.True(t, code.Is(err, code.ClockSkew))
		require.True(t, clock.Skewed())
	}
	c.advance(time.Second)
	require.EqualValues(t, 1_001_000, wall())
	c.wall.Add(noticedStep.Milliseconds())
	require.EqualValues(t, 1_001_000, wall(), "a tiny step is looked at every 10 s")
	c.advance(wallInterval)
	require.EqualValues(t, 1_011_100, wall())
	c.wall.Add(5000)
	require.EqualValues(t, 1_016_100, wall(), "a small one is taken up at once when nobody can be asked")
	c.wall.Add(2 * time.Hour.Milliseconds())
	c.advance(wallInterval)
	skewed()
	clock.Accept()
	require.EqualValues(t, c.wall.Load(), wall())

	// With others, their median decides, this host included.
	c.offsets = []time.Duration{100 * time.Millisecond, 9 * time.Hour}
	c.advance(wallInterval)
	wall()
	c.offsets = []time.Duration{-2 * time.Second, -3 * time.Second}
	c.advance(wallInterval)
	skewed()
	c.wall.Add(-2500)
	c.offsets = []time.Duration{500 * time.Millisecond, -500 * time.Millisecond}
	c.advance(wallInterval)
	require.EqualValues(t, c.wall.Load(), wall())
	c.offsets = []time.Duration{3 * time.Second}
	c.advance(wallInterval)
	wall() // of two, neither is the median's other side: this host's own stands

	testClockJumps(t)

	var s ShardClock
	require.Zero(t, s.now(0))
	s.Observe(500, 10*time.Second)
	s.Observe(400, 11*time.Second)
	require.EqualValues(t, 2300, s.now(12*time.Second), "the shard's clock goes on with boot time, a tenth slower")
}

// testClockJumps: a clock that jumps is not taken up, whoever is reachable, until it is right again or an operator says so.
func testClockJumps(t *testing.T) {
	for _, jump := range []time.Duration{3 * time.Hour, -3 * time.Hour, 2 * time.Second, -2 * time.Second} {
		for others := 1; others <= 4; others++ {
			c := &testClock{}
			c.wall.Store(1_000_000_000)
			c.offsets = make([]time.Duration, others)
			clock := c.clock()
			set := func(ahead time.Duration) {
				c.wall.Add(ahead.Milliseconds())
				for i := range c.offsets {
					c.offsets[i] -= ahead
				}
			}
			before, err := clock.Wall()
			require.NoError(t, err)
			set(jump)
			c.advance(wallInterval)
			_, err = clock.Wall()
			require.True(t, code.Is(err, code.ClockSkew), "%v with %d others", jump, others)
			r := clock.Reading()
			require.True(t, r.Refused)
			require.Equal(t, before+queue.Stamp(wallInterval.Milliseconds()), r.GoesBy, "what it would go by has not jumped")
			require.Equal(t, others, r.Asked)

			set(-jump)
			c.advance(skewedReads)
			now, err := clock.Wall()
			require.NoError(t, err, "it is right again")
			require.EqualValues(t, c.wall.Load(), now)

			set(jump)
			c.advance(wallInterval)
			require.True(t, clock.Skewed())
			clock.Accept()
			for range 3 {
				now, err = clock.Wall()
				require.NoError(t, err, "an operator has accepted it")
				require.EqualValues(t, c.wall.Load(), now)
				c.advance(wallInterval)
			}
			set(jump)
			c.advance(wallInterval)
			require.True(t, clock.Skewed(), "another step was not accepted")
		}
	}
	// A process that starts with a wrong clock finds out as soon as it hears the others.
	c := &testClock{}
	c.wall.Store(1_000_000_000)
	clock := c.clock()
	clock.single = func() bool { return false }
	require.False(t, clock.Skewed())
	c.offsets = []time.Duration{time.Hour, time.Hour}
	require.True(t, clock.Skewed())
}
