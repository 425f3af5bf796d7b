package node

import (
	"cmp"
	"fmt"
	"time"

	"github.com/tierq/tierq/host/catalog"
)

// ColdConfig says when idle partitions stop until their next use. It should be the same on all hosts.
type ColdConfig struct {
	// Above is how many replicas the fleet's fullest host may have before partitions go cold, and new ones wait for
	// their first use. Defaults to 256, and with NoSleep to 2000. Must be in [1, 2000].
	Above int `yaml:"above,omitempty"`
	// After is the idle time after which a partition goes cold. A host that runs many replicas stops them sooner.
	// Defaults to 2m. Must be in [1s, 24h].
	After time.Duration `yaml:"after,omitempty"`
	// MaxRunning is the number of running replicas from which a call that needs a further one gets BACKPRESSURE.
	// Defaults to 2000. Must be in [8, 20000].
	MaxRunning int `yaml:"max_running,omitempty"`
}

const defaultColdAbove = 256

func (c *Config) coldAbove() int {
	if c.NoSleep {
		return cmp.Or(c.Cold.Above, catalog.MaxReplicasPerHost)
	}
	return cmp.Or(c.Cold.Above, defaultColdAbove)
}

func (c ColdConfig) problems() (out []error) {
	if c.Above < 0 || c.Above > catalog.MaxReplicasPerHost {
		out = append(out, fmt.Errorf("cold.above: %d: use 1 to %d", c.Above, catalog.MaxReplicasPerHost))
	}
	if !validWait(c.After) {
		out = append(out, fmt.Errorf("cold.after: %v: %s", c.After, useWait))
	}
	if c.MaxRunning != 0 && (c.MaxRunning < 8 || c.MaxRunning > 20_000) {
		out = append(out, fmt.Errorf("cold.max_running: %d: use 8 to 20000", c.MaxRunning))
	}
	return out
}
