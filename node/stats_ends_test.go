package node

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
)

func TestEachEndHasASeries(t *testing.T) {
	p := &PartitionStats{
		Counters: queue.Counters{Published: 100, Reclaimed: 50, Expired: 7, Dropped: 6, Purged: 5, Cancelled: 4},
		Groups: []GroupStats{{Name: "busy", Counters: queue.GroupCounters{
			Assigned: 100, Acked: 40, Exported: 2, Expired: 13, Dropped: 6, Purged: 5, Cancelled: 4, Skipped: 8,
		}}, {Name: "new"}},
	}
	registry := prometheus.NewRegistry()
	registry.MustRegister(prometheus.CollectorFunc(func(ch chan<- prometheus.Metric) { collectEnds(ch, p, "q", "0") }))
	families, err := registry.Gather()
	require.NoError(t, err)
	got := map[string]float64{}
	for _, family := range families {
		for _, m := range family.Metric {
			name := family.GetName()
			for _, label := range m.Label {
				if label.GetName() != "queue" && label.GetName() != "partition" {
					name += " " + label.GetValue()
				}
			}
			got[name] = m.Counter.GetValue()
		}
	}
	const ended, deleted = "tierq_group_ended_total ", "tierq_partition_deleted_total "
	require.Equal(t, map[string]float64{
		"tierq_partition_stored_total": 100, "tierq_group_stored_total busy": 100, "tierq_group_stored_total new": 0,
		deleted + "finished": 50, deleted + "expired": 7, deleted + "dropped": 6, deleted + "removed": 9,
		ended + "acked busy": 40, ended + "dead_moved busy": 2, ended + "expired busy": 7, ended + "dropped busy": 6,
		ended + "removed busy": 9, ended + "skipped busy": 8,
		ended + "acked new": 0, ended + "expired new": 0, ended + "dropped new": 0,
	}, got)
}
