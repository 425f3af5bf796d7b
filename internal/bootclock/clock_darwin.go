package bootclock

import "golang.org/x/sys/unix"

// bootClockID names the clock that runs during sleep, mach_continuous_time. Go's own monotonic clock is
// mach_absolute_time, which stands still then, so a lease would outlive a closed lid.
const bootClockID = unix.CLOCK_MONOTONIC_RAW

func readClock(id int32, t *unix.Timespec) error { return unix.ClockGettime(id, t) }
