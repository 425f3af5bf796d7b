package host

import (
	"time"

	"github.com/tierq/tierq/host/internal/clock"
	"github.com/tierq/tierq/queue"
)

// Clock is a host's time. Durations, such as leases, use boot time. Wall time advances with boot time, and a step of
// the machine's wall clock is accepted only after a comparison with the other hosts. Safe for concurrent use.
type Clock clock.Clock

func (c *Clock) inner() *clock.Clock { return (*clock.Clock)(c) }

// Boot returns the time since boot, for leases, deadlines and waits.
func (c *Clock) Boot() time.Duration { return c.inner().Boot() }

// LeaseClock returns the clock of leases: boot time, which Config.Ahead advances as a suspend of the machine would.
func (c *Clock) LeaseClock() func() time.Duration { return c.inner().LeaseClock() }

// Wall returns the accepted wall time. If the hosts' clocks disagree without a majority, that is the earliest time that
// may be right. Wall fails with CLOCK_SKEW while this host's clock differs from the fleet's.
func (c *Clock) Wall() (queue.Stamp, error) { return c.inner().Wall() }

// Compared is Wall for operations that cannot be undone. It also fails until the clock was compared with another
// host's.
func (c *Clock) Compared() (queue.Stamp, error) { return c.inner().Compared() }

// AwaitCompared is Compared, but waits a few seconds for the first comparison after the host's start.
func (c *Clock) AwaitCompared() (queue.Stamp, error) { return c.inner().AwaitCompared() }

// Reading reads the wall clock again, and returns it with the result of the comparison.
func (c *Clock) Reading() ClockReading { return c.inner().Reading() }

// Accept makes the host use its wall clock as it is, on an operator's order. That lasts while the offset to the other
// hosts stays the same, and this process runs.
func (c *Clock) Accept() { c.inner().Accept() }

// Skewed reports whether this host's clock differs from the fleet's.
func (c *Clock) Skewed() bool { return c.inner().Skewed() }
