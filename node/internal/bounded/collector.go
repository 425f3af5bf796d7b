package bounded

import (
	"fmt"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

const (
	// A scrape gives up on a part that has sent no series for stuckPatience if the store is stuck, and otherwise for
	// patience: on a sound host, the count of one large group can take seconds.
	stuckPatience = 750 * time.Millisecond
	patience      = 5 * time.Second
	lookEvery     = 250 * time.Millisecond
	// seriesBuffer spares the relay a switch of goroutines for each series.
	seriesBuffer = 256
)

var descIncomplete = prometheus.NewDesc("tierq_scrape_incomplete",
	"1 if this scrape lacks series of the part because the host could not read them in time, as when its data "+
		"disk hangs.", []string{"part"}, nil)

// Collector is a prometheus.Collector of parts that may block. It leaves out the series that a blocked part has not
// sent yet, and says so in a series of its own.
type Collector struct {
	group *Group
	stuck func() bool
	parts []*part
}

type part struct {
	prometheus.Collector
	name string
	late abandoned
}

// NewCollector returns a Collector without parts. stuck reports whether the store waits for its disk.
func (g *Group) NewCollector(stuck func() bool) *Collector { return &Collector{group: g, stuck: stuck} }

// Add adds a part. Call it before the Collector is registered.
func (c *Collector) Add(name string, collector prometheus.Collector) {
	c.parts = append(c.parts, &part{Collector: collector, name: name})
}

// Describe implements prometheus.Collector.
func (c *Collector) Describe(ch chan<- *prometheus.Desc) {
	ch <- descIncomplete
	for _, p := range c.parts {
		p.Describe(ch)
	}
}

// Collect implements prometheus.Collector.
func (c *Collector) Collect(ch chan<- prometheus.Metric) {
	var parts sync.WaitGroup
	for _, p := range c.parts {
		parts.Go(func() {
			incomplete := 1.0
			if p.late.Load() == 0 && c.relay(p, ch) {
				incomplete = 0
			}
			ch <- prometheus.MustNewConstMetric(descIncomplete, prometheus.GaugeValue, incomplete, p.name)
		})
	}
	parts.Wait()
}

// relay passes a part's series on, and reports whether the part has sent them all.
func (c *Collector) relay(p *part, ch chan<- prometheus.Metric) bool {
	series := make(chan prometheus.Metric, seriesBuffer)
	c.group.start(func() {
		defer close(series)
		defer func() { // The registry does the same: a collector's panic fails the scrape, and not the host.
			if r := recover(); r != nil {
				series <- prometheus.NewInvalidMetric(descIncomplete, fmt.Errorf("collect %s: panic: %v", p.name, r))
			}
		}()
		p.Collect(series)
	})
	look := time.NewTicker(lookEvery)
	defer look.Stop()
	for heard := time.Now(); ; {
		select {
		case m, open := <-series:
			if !open {
				return true
			}
			ch <- m
			heard = time.Now()
		case <-look.C:
			silent := time.Since(heard)
			if len(series) == 0 && (silent >= patience || silent >= stuckPatience && c.stuck()) {
				p.late.until(c.group, func() {
					for range series {
					}
				})
				return false
			}
		}
	}
}
