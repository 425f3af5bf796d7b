// Package bootclock reads the clock that counts from boot, also while the machine is suspended.
package bootclock

import (
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

var fakeBoot atomic.Pointer[time.Time]

// Now returns the time since boot.
func Now() time.Duration {
	if boot := fakeBoot.Load(); boot != nil {
		return time.Since(*boot)
	}
	var t unix.Timespec
	if err := readClock(bootClockID, &t); err != nil {
		panic("BUG: read the boot clock: " + err.Error())
	}
	return time.Duration(t.Nano())
}

// Replace makes Now count from boot by Go's clock, which a test can fake, until restore is called. It applies to the
// whole process, and only package fleettest may call it.
func Replace(boot time.Time) (restore func()) {
	fakeBoot.Store(&boot)
	return func() { fakeBoot.Store(nil) }
}
