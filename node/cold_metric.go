package node

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/internal/monitor"
)

// maxSeriesReplicas is how many replicas a host may have for its cold partitions to keep their series.
const maxSeriesReplicas = 2000

// withSeries returns the shards whose partitions have series on this host, ascending.
func (n *Node) withSeries(v *catalog.View) []uint64 {
	if v.Load()[n.id] <= maxSeriesReplicas {
		return v.ShardsOf(n.id)
	}
	return n.member.Active(v)
}

var (
	descColdStates = prometheus.NewDesc("tierq_host_replicas",
		"Replicas on this host, witnesses and the catalog's included, by state: running, or cold (stopped until "+
			"their next use).", []string{"state"}, nil)
	descColdBehind = prometheus.NewDesc("tierq_cold_replicas_behind",
		"Cold replicas on this host that have missed entries, and wait for their turn to catch up.", nil, nil)
	descWakes = prometheus.NewDesc("tierq_cold_wakes_total",
		"Cold and new replicas that this host has started on demand.", nil, nil)
	descCoolings = prometheus.NewDesc("tierq_cold_coolings_total",
		"Idle replicas that this host has stopped.", nil, nil)
	descWakesRefused = prometheus.NewDesc("tierq_cold_wakes_refused_total",
		"Wakes that this host has refused with BACKPRESSURE, because too many replicas ran or waited to start.",
		nil, nil)
)

// collectCold counts the cold replicas when it is asked.
func (n *Node) collectCold(ch chan<- prometheus.Metric) {
	s := n.raft.Cold().Stats()
	ch <- prometheus.MustNewConstMetric(descColdStates, prometheus.GaugeValue, float64(s.Running), "running")
	ch <- prometheus.MustNewConstMetric(descColdStates, prometheus.GaugeValue, float64(s.Cold), "cold")
	ch <- prometheus.MustNewConstMetric(descColdBehind, prometheus.GaugeValue, float64(s.Behind))
	ch <- prometheus.MustNewConstMetric(descWakes, prometheus.CounterValue, float64(s.Woken))
	ch <- prometheus.MustNewConstMetric(descCoolings, prometheus.CounterValue, float64(s.Cooled))
	ch <- prometheus.MustNewConstMetric(descWakesRefused, prometheus.CounterValue, float64(s.Refused))
}

const totalsNote = " Every full host has the same value, while partitions go cold and all the tenant's queues have " +
	"reported."

var (
	descTenantBacklog = prometheus.NewDesc("tierq_tenant_backlog",
		"Sum of the backlogs of the tenant's queues, cold ones included."+totalsNote, []string{"tenant"}, nil)
	descTenantDead = prometheus.NewDesc("tierq_tenant_dead",
		"Dead letters that the tenant's queues hold, cold ones included."+totalsNote, []string{"tenant"}, nil)
	descTenantOldest = prometheus.NewDesc("tierq_tenant_oldest_age_seconds",
		"How long the oldest deliverable message of the tenant's queues has waited, cold ones included."+totalsNote,
		[]string{"tenant"}, nil)
)

// totalsPatience bounds a scrape's wait for a survey.
const totalsPatience = 3 * time.Second

// totalsCollector shows the totals of each tenant, which the series of partitions no longer add up to.
type totalsCollector struct {
	monitor *monitor.Monitor
	cold    *host.Cold
}

// Describe implements prometheus.Collector.
func (totalsCollector) Describe(ch chan<- *prometheus.Desc) {
	ch <- descTenantBacklog
	ch <- descTenantDead
	ch <- descTenantOldest
}

// Collect implements prometheus.Collector.
func (c totalsCollector) Collect(ch chan<- prometheus.Metric) {
	if !c.cold.On() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), totalsPatience)
	defer cancel()
	totals, _ := c.monitor.Totals(ctx) // The series are absent without a survey.
	for tenant, t := range totals {
		ch <- prometheus.MustNewConstMetric(descTenantBacklog, prometheus.GaugeValue, float64(t.Waiting), tenant)
		ch <- prometheus.MustNewConstMetric(descTenantDead, prometheus.GaugeValue, float64(t.Dead), tenant)
		ch <- prometheus.MustNewConstMetric(descTenantOldest, prometheus.GaugeValue, t.Oldest.Seconds(), tenant)
	}
}
