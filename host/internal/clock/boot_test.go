package clock

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// bootedClock is the clock of a host whose last process recorded rightNow, on a machine that has just booted.
type bootedClock struct {
	*Clock
	off, uptime time.Duration
}

func bootClock(off time.Duration, single, others bool) *bootedClock {
	c := &bootedClock{off: off, uptime: 10 * time.Second}
	wall := func() time.Time { return time.UnixMilli(int64(rightNow)).Add(c.uptime + c.off) }
	c.Clock = newClock(wall, func() time.Duration { return c.uptime }, func() []time.Duration { return nil })
	c.single, c.hasOthers = func() bool { return single }, func() bool { return others }
	c.start.recorded = int64(rightNow)
	return c
}

func (c *bootedClock) isConfirmed() bool {
	c.Reading()
	_, err := c.Compared()
	return err == nil
}

func TestSingleServerTrustsItsClockAfterAnOrdinaryReboot(t *testing.T) {
	require.True(t, bootClock(10*time.Minute, true, false).isConfirmed())
}

func TestSingleServerWaitsForNTP(t *testing.T) {
	c := bootClock(8*time.Hour, true, false)
	require.False(t, c.isConfirmed())
	require.Equal(t, rightNow, shardTime(readAgain(t, c.Clock), rightNow).Stamp)
	require.True(t, shardTime(readAgain(t, c.Clock), rightNow).Suspect)
	c.off = 0
	require.True(t, c.isConfirmed(), "the correction is no jump to refuse")

	c = bootClock(8*time.Hour, true, false)
	c.uptime = clockSyncWait
	require.True(t, c.isConfirmed(), "the machine was off for that long")
}

func TestGrowingServerWaitsForTheOtherHosts(t *testing.T) {
	c := bootClock(10*time.Minute, true, true)
	require.False(t, c.isConfirmed())
	require.Zero(t, c.ConfirmedMs(), "the other hosts would follow a confirmed time in a tie")
	c.uptime += clockSyncWait
	require.True(t, c.isConfirmed())
}

func TestClockBehindItsRecordIsRefused(t *testing.T) {
	for _, single := range []bool{true, false} {
		c := bootClock(-30*time.Minute, single, !single)
		_, err := c.Wall()
		require.True(t, code.Is(err, code.ClockSkew))
		c.uptime = clockSyncWait
		_, err = c.Wall()
		require.NoError(t, err, "the record may be what is wrong")
	}
}

func TestUncomparedClockStampsAnUnknownShardWithItsRecord(t *testing.T) {
	at := shardTime(readAgain(t, bootClock(8*time.Hour, false, true).Clock), 0)
	require.Equal(t, rightNow, at.Stamp)
	require.Equal(t, rightNow+8*queue.Hour+10_000, at.Latest)
}
