//go:build linux

package rig

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/stretchr/testify/require"
)

// TicksPerSecond is USER_HZ, which is 100 on every Linux that Go runs on.
const TicksPerSecond = 100

// CPUTicks returns the CPU time that the host's process has used so far.
func (h *Host) CPUTicks() int64 {
	h.Fleet.T.Helper()
	raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", h.PID()))
	require.NoError(h.Fleet.T, err)
	_, after, _ := bytes.Cut(raw, []byte(") ")) // the name may hold spaces
	fields := bytes.Fields(after)
	var sum int64
	for _, i := range []int{11, 12} { // utime and stime, the 14th and 15th of all fields
		n, err := strconv.ParseInt(string(fields[i]), 10, 64)
		require.NoError(h.Fleet.T, err)
		sum += n
	}
	return sum
}

// AwaitCalm waits until the hosts' use of CPU no longer falls, so the work that came with new queues is over.
func (f *Fleet) AwaitCalm() {
	f.T.Helper()
	const look = 5 * time.Second
	last, since := f.CPUTicks(), time.Now()
	before := 1e9
	Eventually(f.T, 5*time.Minute, "the fleet is calm", func() error {
		if time.Since(since) < look {
			return ErrNotYet
		}
		now := f.CPUTicks()
		used := float64(now-last) / TicksPerSecond / time.Since(since).Seconds()
		calm := used >= before*0.85
		last, since, before = now, time.Now(), used
		if calm {
			return nil
		}
		return fmt.Errorf("%.2f cores", used)
	})
}

// CPUTicks returns the CPU time that all hosts have used so far.
func (f *Fleet) CPUTicks() (sum int64) {
	f.T.Helper()
	for _, h := range f.Hosts {
		sum += h.CPUTicks()
	}
	return sum
}
