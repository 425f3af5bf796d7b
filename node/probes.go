package node

import (
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/node/internal/bounded"
)

// stuckAfter is the age from which a flush, or a write of the store's manifest, counts as stuck.
const stuckAfter = 500 * time.Millisecond

// probes bound the scrapes and health checks that read replicas, so that a host whose disk hangs still answers.
type probes struct {
	bounded.Group
	// collector takes each collector that may wait for the lock of a replica or for the store.
	collector *bounded.Collector
}

func newProbes(raft *host.RaftHost) *probes {
	p := &probes{}
	p.collector = p.NewCollector(func() bool {
		h, _ := raft.StoreHealth() // A witness has no store.
		return h.Stalled || max(h.Flushing, h.LevelsWait) >= stuckAfter
	})
	return p
}

// serving bounds the check of /health.
func (p *probes) serving(check func() bool) func() bool {
	notServing := errors.New("not serving")
	within := p.Check(func() error {
		if !check() {
			return notServing
		}
		return nil
	})
	return func() bool { return within() == nil }
}

// partitionCollector is the series of this host's partitions and groups.
type partitionCollector struct{ collector }

// Describe implements prometheus.Collector. The embedded collector describes the series of both.
func (partitionCollector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c partitionCollector) Collect(ch chan<- prometheus.Metric) { c.collectPartitions(ch) }
