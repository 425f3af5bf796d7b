package node

import (
	"cmp"
	"fmt"
	"time"
)

// CatchUp says how a replica that the log no longer reaches gets its state. 0 is the default.
type CatchUp struct {
	// BytesPerSecond bounds what the host sends to such replicas, and separately what its own replicas take and copy.
	// Defaults to 64 MiB. Must be in [64 KiB, 16 GiB].
	BytesPerSecond int64 `yaml:"bytes_per_second"`
	// MinStateBytes is the size from which a state is fetched from all replicas. The leader streams a smaller state.
	// Defaults to 16 MiB. Must not be negative.
	MinStateBytes int64 `yaml:"min_state_bytes"`
	// LogEntries is the number of entries between two cuts of a shard's log. A cut keeps a quarter of that number.
	// Defaults to 20,000. Must be in [16, 10,000,000].
	LogEntries int64 `yaml:"log_entries"`
	// ReadyWithin is the time after its start from which a host is ready although it has not caught up. Defaults to
	// 10m. Must be in [1s, 24h].
	ReadyWithin time.Duration `yaml:"ready_within,omitempty"`
}

var catchUpAdvice = map[string]string{
	"bytes_per_second": "use 65536 (64 KiB) to 17179869184 (16 GiB)",
	"min_state_bytes":  "use a number of bytes from 1 to 9223372036854775807, as 16777216 (16 MiB)",
	"log_entries":      "use 16 to 10000000",
}

func (c CatchUp) rate() int64 { return cmp.Or(c.BytesPerSecond, 64<<20) }

func (c CatchUp) readyWithin() time.Duration { return cmp.Or(c.ReadyWithin, 10*time.Minute) }

func (c CatchUp) problems() (out []error) {
	refuse := func(key string, n int64) {
		out = append(out, fmt.Errorf("catch_up.%s: %d: %s", key, n, catchUpAdvice[key]))
	}
	if n := c.rate(); n < 64<<10 || n > 16<<30 {
		refuse("bytes_per_second", n)
	}
	if c.MinStateBytes < 0 {
		refuse("min_state_bytes", c.MinStateBytes)
	}
	if n := c.LogEntries; n != 0 && (n < 16 || n > 10_000_000) {
		refuse("log_entries", n)
	}
	if !validWait(c.ReadyWithin) {
		out = append(out, fmt.Errorf("catch_up.ready_within: %v: %s", c.ReadyWithin, useWait))
	}
	return out
}
