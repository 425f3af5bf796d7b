package cpulimit

import (
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// affinity returns the CPUs that the process may run on now. runtime.NumCPU has only those of its start.
func affinity() int {
	var set unix.CPUSet
	if unix.SchedGetaffinity(os.Getpid(), &set) != nil {
		return runtime.NumCPU()
	}
	return set.Count()
}
