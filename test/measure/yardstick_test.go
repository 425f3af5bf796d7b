//go:build linux

package measure

import (
	"crypto/sha256"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// yardstick returns the CPU time of some fixed work, which follows the speed that a shared machine has right now. The
// work faults in fresh memory and reads it, as a host does when it starts. The time on the clock would not do: hosts
// that take ever more CPU would stretch that time too, and so hide their own growth.
func yardstick(t *testing.T) time.Duration {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	began := threadTime(t)
	memory, err := unix.Mmap(-1, 0, 16<<20, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	require.NoError(t, err)
	for at := 0; at < len(memory); at += 4096 {
		memory[at] = 1
	}
	sha256.Sum256(memory)
	require.NoError(t, unix.Munmap(memory))
	return threadTime(t) - began
}

func threadTime(t *testing.T) time.Duration {
	var used unix.Timespec
	require.NoError(t, unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &used))
	return time.Duration(used.Nano())
}

func mean(times []time.Duration) (sum time.Duration) {
	for _, d := range times {
		sum += d
	}
	return sum / time.Duration(len(times))
}
