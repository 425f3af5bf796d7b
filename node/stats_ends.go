package node

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/tierq/tierq/node/internal/route"
)

var (
	descGroupStored = prometheus.NewDesc("tierq_group_stored_total",
		"Messages that the queue has stored for the group since the group's creation or last reset. This is the sum "+
			"of tierq_group_ended_total, tierq_group_dead and tierq_group_unfinished.",
		[]string{"queue", "partition", "group"}, nil)
	descGroupEnded = prometheus.NewDesc("tierq_group_ended_total",
		"The group's messages by how they ended: acked, expired (TTL), dropped (overflow or retention), removed (by "+
			"a command), skipped (filter), or dead_moved (to a dead-letter queue). The last three are absent while "+
			"they are 0.", []string{"queue", "partition", "group", "end"}, nil)
	descPartitionStored = prometheus.NewDesc("tierq_partition_stored_total",
		"Messages that the partition has ever stored. This is the sum of tierq_partition_deleted_total and "+
			"tierq_partition_messages.", []string{"queue", "partition"}, nil)
	descPartitionDeleted = prometheus.NewDesc("tierq_partition_deleted_total",
		"Messages that the partition has deleted, by reason: finished (no group needs them), expired, dropped or "+
			"removed. Absent while 0.", []string{"queue", "partition", "reason"}, nil)
	descLostWithoutGroup = prometheus.NewDesc("tierq_partition_lost_without_group_total",
		"Messages that a work queue has expired or dropped while it had no group. Only a partition without a group, "+
			"or with such messages, has this series.", []string{"queue", "partition"}, nil)
)

func describeEnds(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		descGroupStored, descGroupEnded, descPartitionStored, descPartitionDeleted, descLostWithoutGroup,
	} {
		ch <- d
	}
}

// collectEnds gives the series that say what has become of a partition's messages. Most are left out while they are 0,
// to keep the page small. Those that the alert reads exist from the start, or it would miss their first rise.
func collectEnds(ch chan<- prometheus.Metric, p *PartitionStats, queueName, partition string) {
	count := func(d *prometheus.Desc, n uint64, labels ...string) {
		labels = append([]string{queueName, partition}, labels...)
		ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(n), labels...)
	}
	countIfAny := func(d *prometheus.Desc, n uint64, labels ...string) {
		if n > 0 {
			count(d, n, labels...)
		}
	}
	c := &p.Counters
	count(descPartitionStored, c.Published)
	countIfAny(descPartitionDeleted, c.Reclaimed, "finished")
	countIfAny(descPartitionDeleted, c.Expired, "expired")
	countIfAny(descPartitionDeleted, c.Dropped, "dropped")
	countIfAny(descPartitionDeleted, c.Purged+c.Cancelled, "removed")
	if len(p.Groups) == 0 || p.LostWithoutGroup > 0 {
		count(descLostWithoutGroup, p.LostWithoutGroup)
	}
	for i := range p.Groups {
		name, e := p.Groups[i].Name, route.ProtoEnds(&p.Groups[i].Counters)
		count(descGroupStored, e.Stored, name)
		count(descGroupEnded, e.Acked, name, "acked")
		count(descGroupEnded, e.Expired, name, "expired")
		count(descGroupEnded, e.Dropped, name, "dropped")
		countIfAny(descGroupEnded, e.Removed, name, "removed")
		countIfAny(descGroupEnded, e.Skipped, name, "skipped")
		countIfAny(descGroupEnded, e.DeadMoved, name, "dead_moved")
	}
}
