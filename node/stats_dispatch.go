package node

import "github.com/prometheus/client_golang/prometheus"

var (
	descSkipped = prometheus.NewDesc("tierq_group_skipped_total",
		"Messages that the group's filter has kept out since the group's creation or last reset. Only a group with a "+
			"filter has this series.", []string{"queue", "partition", "group"}, nil)
	descUnmatched = prometheus.NewDesc("tierq_partition_unmatched_total",
		"Messages that were removed because no group's filter matches them. Only a partition with a filtered group, "+
			"or with such messages, has this series.", []string{"queue", "partition"}, nil)
	descUnmatchedKept = prometheus.NewDesc("tierq_partition_unmatched_messages",
		"Stored messages that no group's filter matches, and that can still be recovered. Only a partition with a "+
			"filtered group, or with such messages, has this series.", []string{"queue", "partition"}, nil)
	descScheduleStuck = prometheus.NewDesc("tierq_schedule_stuck",
		"1 while a schedule of the partition has been refused for a minute, or a wrong clock has moved it ahead. Only "+
			"the leader's host has this series, and only if the partition has schedules.",
		[]string{"queue", "partition"}, nil)
)

// collectDispatch gives the series of filters and schedules.
func collectDispatch(ch chan<- prometheus.Metric, p *PartitionStats, queueName, partition string, leads bool) {
	filtered := p.Unmatched+p.UnmatchedKept > 0
	for i := range p.Groups {
		if g := &p.Groups[i]; g.Filtered {
			filtered = true
			ch <- prometheus.MustNewConstMetric(descSkipped, prometheus.CounterValue, float64(g.Counters.Skipped),
				queueName, partition, g.Name)
		}
	}
	if filtered {
		ch <- prometheus.MustNewConstMetric(descUnmatchedKept, prometheus.GaugeValue, float64(p.UnmatchedKept),
			queueName, partition)
		ch <- prometheus.MustNewConstMetric(descUnmatched, prometheus.CounterValue, float64(p.Unmatched),
			queueName, partition)
	}
	if leads && p.Schedules > 0 {
		ch <- prometheus.MustNewConstMetric(descScheduleStuck, prometheus.GaugeValue, bit(p.ScheduleFault != ""),
			queueName, partition)
	}
}
