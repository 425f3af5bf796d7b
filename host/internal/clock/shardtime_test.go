package clock

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

const rightNow queue.Stamp = 1_000_000_000

// startsOff returns the clock of a host of a fleet, which starts with a wall clock that is off.
func startsOff(off time.Duration) (*testClock, *Clock) {
	c := &testClock{}
	c.wall.Store(int64(rightNow) + off.Milliseconds())
	clock := c.clock()
	clock.single = func() bool { return false }
	return c, clock
}

func readAgain(t *testing.T, c *Clock) hostTime {
	c.Reading()
	now, err := c.now()
	require.NoError(t, err)
	return now
}

func TestUncomparedClockMovesNoShard(t *testing.T) {
	_, clock := startsOff(8 * time.Hour)
	_, err := clock.Compared()
	require.True(t, code.Is(err, code.ClockSkew))
	require.Equal(t, rightNow, shardTime(readAgain(t, clock), rightNow).Stamp)
	require.Zero(t, clock.ConfirmedMs())

	clock.single = func() bool { return true }
	require.Equal(t, rightNow+8*queue.Hour, shardTime(readAgain(t, clock), rightNow).Stamp)
}

func TestTieOfClocks(t *testing.T) {
	right := hostTime{earliest: rightNow, latest: rightNow}
	for _, off := range []time.Duration{8 * time.Hour, -8 * time.Hour} {
		c, clock := startsOff(off)
		wrong := queue.Stamp(c.wall.Load())
		c.offsets = []time.Duration{-off}
		require.Equal(t, hostTime{earliest: min(rightNow, wrong), latest: max(rightNow, wrong)}, readAgain(t, clock))
		require.True(t, clock.Reading().Disputed)

		clock.confirmedPeers = func() []time.Duration { return []time.Duration{-off} }
		require.Equal(t, right, readAgain(t, clock), "the other host's time is confirmed")
		require.Zero(t, clock.ConfirmedMs())

		clock.Accept()
		require.Equal(t, hostTime{earliest: wrong, latest: wrong}, readAgain(t, clock), "the operator decides")

		c, clock = startsOff(0)
		c.offsets = []time.Duration{0, 0}
		readAgain(t, clock)
		c.offsets = []time.Duration{off}
		require.Equal(t, right, readAgain(t, clock), "this host's time is confirmed")

		c.offsets = nil
		c.wall.Add(off.Milliseconds() / 10)
		require.Equal(t, right, readAgain(t, clock), "nobody has seen the step")
		require.EqualValues(t, rightNow, clock.ConfirmedMs())
	}
}

// A busy shard is a minute ahead, and each commit takes 50 ms.
func TestShardClockComesBack(t *testing.T) {
	const commit = 50 * time.Millisecond
	var s ShardClock
	s.Observe(rightNow+60_000, 0)
	at := func(boot time.Duration) ShardTime {
		wall := rightNow + queue.Stamp(boot.Milliseconds())
		return shardTime(hostTime{earliest: wall, latest: wall}, s.now(boot))
	}
	require.Equal(t, time.Minute, at(0).Lead())
	require.Zero(t, at(0).At(rightNow-1))
	due := map[time.Duration]queue.Stamp{}
	for _, wait := range []time.Duration{time.Second, 30 * time.Second, 5 * time.Minute, 11 * time.Minute} {
		due[wait] = at(0).At(rightNow + queue.Stamp(wait.Milliseconds()))
		require.Equal(t, due[wait], at(0).After(wait))
	}
	for boot := time.Duration(0); boot < 12*time.Minute; boot += commit {
		now := at(boot)
		for wait, stamp := range due {
			if stamp <= now.Stamp {
				require.GreaterOrEqual(t, boot, wait)
				require.Less(t, boot, wait+time.Second/2)
				delete(due, wait)
			}
		}
		require.Equal(t, boot >= 10*time.Minute, now.Stamp == now.Wall, "after %v", boot)
		s.Observe(now.Stamp, boot+commit)
	}
	require.Empty(t, due)
}
