package bootclock

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// bootClockID names the clock that runs during a suspend. CLOCK_MONOTONIC stands still then.
const bootClockID = unix.CLOCK_BOOTTIME

// readClock is unix.ClockGettime without a word to Go's scheduler, which would wake its monitor thread. The call never
// blocks, and a publish makes it several times.
func readClock(id int32, t *unix.Timespec) error {
	if _, _, errno := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, uintptr(id), uintptr(unsafe.Pointer(t)), 0); errno != 0 {
		return errno
	}
	return nil
}
