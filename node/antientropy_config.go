package node

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// AntiEntropy says how often and how fast replicas are compared and scrubbed (docs/operate/anti-entropy.md). 0 is the
// default. All full hosts of a fleet are configured alike. Each duration must be in [1s, 8760h].
type AntiEntropy struct {
	// Interval is the longest time from a partition's first change to its next comparison. Defaults to 24h.
	Interval time.Duration `yaml:"interval,omitempty"`
	// ScrubInterval is how often each replica is read from the disk, past all caches. Defaults to 168h.
	ScrubInterval time.Duration `yaml:"scrub_interval,omitempty"`
	// ReadBytesPerSecond bounds these reads on the host. Defaults to 32 MiB. Must be in [1 MiB, 16 GiB].
	ReadBytesPerSecond int64 `yaml:"read_bytes_per_second"`
	// SnapshotHold is how long a comparison may keep files from being deleted. Defaults to 10m.
	SnapshotHold time.Duration `yaml:"snapshot_hold,omitempty"`
	// ManualHeal keeps this host's quarantined replicas, of queues and of the catalog, until an operator rebuilds them.
	ManualHeal bool `yaml:"manual_heal,omitempty"`
}

const (
	readRateKey = "read_bytes_per_second"
	useReadRate = "use 1048576 (1 MiB) to 17179869184 (16 GiB)"
	useDuration = "use 1s to 8760h"
)

func (c AntiEntropy) durations() map[string]time.Duration {
	return map[string]time.Duration{
		"interval": c.Interval, "scrub_interval": c.ScrubInterval, "snapshot_hold": c.SnapshotHold,
	}
}

func (c AntiEntropy) problems() (out []error) {
	durations := c.durations()
	for _, key := range slices.Sorted(maps.Keys(durations)) {
		if d := durations[key]; d != 0 && (d < time.Second || d > 8760*time.Hour) {
			out = append(out, fmt.Errorf("anti_entropy.%s: %v: %s", key, d, useDuration))
		}
	}
	if n := c.ReadBytesPerSecond; n != 0 && (n < 1<<20 || n > 16<<30) {
		out = append(out, fmt.Errorf("anti_entropy.%s: %d: %s", readRateKey, n, useReadRate))
	}
	return out
}
