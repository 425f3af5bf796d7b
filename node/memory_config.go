package node

import (
	"fmt"

	"github.com/tierq/tierq/node/internal/memory"
)

const maxMemoryBytes = 1 << 50

// What one of each costs in memory, as the sizing guide has it.
const (
	leaseBytes   = 1100
	streamBytes  = 90 << 10
	groupBytes   = 18 << 10
	replicaBytes = 330 << 10
	// requestCopies is the memory that one tenant's requests take for each byte of request_budget_bytes: new work fills
	// about a seventh of the budget, and is copied about ten times.
	requestCopies = 1.5
)

func validateMemory(bytes uint64) error {
	if bytes == 0 || bytes >= memory.LeastBytes && bytes <= maxMemoryBytes {
		return nil
	}
	return fmt.Errorf("memory_bytes: %d: use 128MiB to 1PiB, or leave the key out", bytes)
}

// memoryLimit returns the limit that Run has found, or else the configured one.
func (c *Config) memoryLimit() memory.Limit {
	if c.memory.limit.Bytes == 0 && c.MemoryBytes != 0 {
		return memory.Find(c.MemoryBytes)
	}
	return c.memory.limit
}

// DescribeMemory returns the memory that Run would use in this process, and its source, as in "512 MiB (cgroup)".
func (c *Config) DescribeMemory() string { return memory.Find(c.MemoryBytes).String() }

// memoryWarnings names a limit that is too small, and each explicit bound that the host could never reach.
func (c *Config) memoryWarnings() (warnings []string) {
	limit := c.memoryLimit()
	if limit.Bytes == 0 || c.Self().Role == RoleWitness {
		return nil
	}
	if limit.Bytes < memory.AdvisedBytes {
		warnings = append(warnings, fmt.Sprintf("memory_bytes: a full host with %v will often refuse work: give it at "+
			"least 512 MiB", limit))
	}
	for _, b := range []struct {
		key         string
		value, each float64
	}{
		{"request_budget_bytes", float64(c.RequestBudgetBytes), requestCopies},
		{"bounds.max_leases", float64(c.Bounds.MaxLeases), leaseBytes},
		{"bounds.max_streams", float64(c.Bounds.MaxStreams), streamBytes},
		{"bounds.max_groups", float64(c.Bounds.MaxGroups), groupBytes},
		{"cold.max_running", float64(c.Cold.MaxRunning), replicaBytes},
	} {
		if need := uint64(b.value * b.each); need > limit.Bytes {
			warnings = append(warnings, fmt.Sprintf("%s: %.0f needs about %d MiB, and the host has %v: lower the "+
				"value, leave the key out, or give the host more memory", b.key, b.value, need>>20, limit))
		}
	}
	return warnings
}
