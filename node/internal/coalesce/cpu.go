package coalesce

import (
	"runtime"
	"syscall"
	"time"

	"github.com/prometheus/procfs"

	"github.com/tierq/tierq/node/internal/cpulimit"
)

// Times are counters of CPU time, in seconds.
type Times struct {
	// Process is what this process has used within Elapsed. Cores is what it may use each second now.
	Process, Elapsed, Cores float64
	// MachineIdle is the unused part of Machine. Both are 0 if the system does not tell.
	MachineIdle, Machine float64
}

// busySince returns the larger of two shares: of the process's allowance, and of the machine that it may share.
func (t Times) busySince(was Times) (busy float64) {
	if allowed := (t.Elapsed - was.Elapsed) * t.Cores; allowed > 0 {
		busy = (t.Process - was.Process) / allowed
	}
	if was.Machine > 0 && t.Machine > was.Machine {
		busy = max(busy, 1-(t.MachineIdle-was.MachineIdle)/(t.Machine-was.Machine))
	}
	return busy
}

var started = time.Now()

// SystemTimes reads the counters of this process and machine.
func SystemTimes() (t Times) {
	var use syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &use) == nil {
		t.Process = time.Duration(use.Utime.Nano() + use.Stime.Nano()).Seconds()
		t.Elapsed, t.Cores = time.Since(started).Seconds(), min(cpulimit.Cores(), float64(runtime.GOMAXPROCS(0)))
	}
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return t
	}
	if stat, err := fs.Stat(); err == nil {
		c := stat.CPUTotal
		t.MachineIdle = c.Idle + c.Iowait
		t.Machine = t.MachineIdle + c.User + c.Nice + c.System + c.IRQ + c.SoftIRQ + c.Steal
	}
	return t
}
