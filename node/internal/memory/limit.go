// Package memory finds how much memory a host may use, divides that among the host's caches and budgets, and says when
// the process is near the limit.
package memory

import (
	"fmt"
	"math"
	"runtime/debug"
	"sync"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// The sources of a Limit, as the log and `tierq config check` name them.
const (
	FromKey     = "memory_bytes"
	FromEnv     = "GOMEMLIMIT"
	FromCgroup  = "cgroup"
	FromMachine = "machine"
)

// Limit is the memory that a host may use. The zero value is no limit.
type Limit struct {
	Bytes  uint64
	Source string
}

// String returns a text such as "512 MiB (cgroup)".
func (l Limit) String() string {
	if l.Bytes == 0 {
		return "unknown"
	}
	return fmt.Sprintf("%d MiB (%s)", l.Bytes>>20, l.Source)
}

// givenGoLimit is the runtime's soft limit before a host has set one: GOMEMLIMIT, or math.MaxInt64.
var givenGoLimit = sync.OnceValue(func() int64 { return debug.SetMemoryLimit(-1) })

// Find returns the configured limit. Without one, it returns the least of GOMEMLIMIT, the limit of the process's cgroup
// and its ancestors, and the machine's memory.
func Find(configured uint64) Limit {
	if configured != 0 {
		return Limit{configured, FromKey}
	}
	// A source that cannot be read gives 0, and limits nothing.
	cgroup, _ := memlimit.FromCgroup()
	machine, _ := memlimit.FromSystem()
	return least(Limit{uint64(givenGoLimit()), FromEnv}, Limit{machine, FromMachine}, Limit{cgroup, FromCgroup})
}

func least(limits ...Limit) (found Limit) {
	for _, l := range limits {
		if l.Bytes != 0 && l.Bytes < math.MaxInt64 && (found.Bytes == 0 || l.Bytes < found.Bytes) {
			found = l
		}
	}
	return found
}
