package beat

import (
	"runtime"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
)

// Times are counters of CPU time, in seconds.
type Times struct {
	// Process is what this process has used, and Allowed what it could have used.
	Process, Allowed float64
	// MachineIdle is the unused part of Machine. Both are 0 if the system does not tell.
	MachineIdle, Machine float64
}

// busySince returns the larger of two shares: of the process's allowance, and of the machine that it may share.
func (t Times) busySince(was Times) (busy float64) {
	if t.Allowed > was.Allowed {
		busy = (t.Process - was.Process) / (t.Allowed - was.Allowed)
	}
	if was.Machine > 0 && t.Machine > was.Machine {
		busy = max(busy, 1-(t.MachineIdle-was.MachineIdle)/(t.Machine-was.Machine))
	}
	return busy
}

// cores follows the process's affinity and a container's limit. It is read before a host raises GOMAXPROCS.
var cores = min(runtime.GOMAXPROCS(0), runtime.NumCPU())

var started = time.Now()

// SystemTimes reads the counters of this process and machine.
func SystemTimes() (t Times) {
	var use syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &use) == nil {
		t.Process = time.Duration(use.Utime.Nano() + use.Stime.Nano()).Seconds()
		t.Allowed = time.Since(started).Seconds() * float64(cores)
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
