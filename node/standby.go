package node

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tierq/tierq/node/internal/fleet"
)

var (
	descStandbyLagSeconds = prometheus.NewDesc("tierq_standby_lag_seconds",
		"Age of the oldest committed write that a standby host lacks, to within about a second. The loss of all other "+
			"hosts would cost the writes of that time. Each full host reports the whole fleet, and counts from its "+
			"own start at most, so take the maximum.", []string{"standby"}, nil)
	descStandbyLagEntries = prometheus.NewDesc("tierq_standby_lag_entries",
		"Committed log entries that a standby host lacks, over all partitions. An entry is one batch of publishes "+
			"or acks. Each full host reports the whole fleet, so take the maximum.", []string{"standby"}, nil)
	descStandbyUncovered = prometheus.NewDesc("tierq_standby_uncovered_partitions",
		"Partitions that have no full replica on a standby host. Absent while the fleet has no standby.", nil, nil)
)

// standbyCollector exports how far the standby hosts are behind.
func standbyCollector(m *fleet.Member) prometheus.Collector {
	return prometheus.CollectorFunc(func(ch chan<- prometheus.Metric) {
		s := m.StandbyStatus()
		if s == nil {
			return
		}
		ch <- prometheus.MustNewConstMetric(descStandbyUncovered, prometheus.GaugeValue, float64(s.UncoveredPartitions))
		for _, h := range s.Hosts {
			id := strconv.FormatUint(h.Host, 10)
			ch <- prometheus.MustNewConstMetric(descStandbyLagSeconds, prometheus.GaugeValue, float64(h.LagMs)/1000, id)
			ch <- prometheus.MustNewConstMetric(descStandbyLagEntries, prometheus.GaugeValue, float64(h.LagEntries), id)
		}
	})
}
