package host

import "golang.org/x/sys/unix"

// bootClockID names the clock that runs during a suspend. CLOCK_MONOTONIC stands still then.
const bootClockID = unix.CLOCK_BOOTTIME
