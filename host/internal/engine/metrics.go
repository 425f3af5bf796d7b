package engine

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/VictoriaMetrics/metrics"
	"github.com/lni/dragonboat/v4"
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

// Gatherer returns the Raft engine's own series (dragonboat_*), which are one set for the process. All are untyped. A
// replica's series end when the replica stops.
func Gatherer() prometheus.Gatherer { return prometheus.GathererFunc(gatherEngine) }

func gatherEngine() ([]*dto.MetricFamily, error) {
	var text bytes.Buffer
	dragonboat.WriteHealthMetrics(&text)
	parser := expfmt.NewTextParser(model.LegacyValidation)
	byName, err := parser.TextToMetricFamilies(&text)
	if err != nil {
		return nil, err
	}
	families := make([]*dto.MetricFamily, 0, len(byName))
	for name, f := range byName {
		if strings.HasPrefix(name, "dragonboat_") {
			families = append(families, f)
		}
	}
	slices.SortFunc(families, func(a, b *dto.MetricFamily) int { return strings.Compare(a.GetName(), b.GetName()) })
	return families, nil
}

// replicaSeries are the metrics that dragonboat registers for each replica, without the prefix "dragonboat_raftnode_".
var replicaSeries = [...]string{
	"has_leader", "term", "campaign_launched_total", "campaign_skipped_total", "snapshot_rejected_total",
	"replication_rejected_total", "proposal_dropped_total", "read_index_dropped_total",
}

// dropReplicaSeries unregisters the metrics of a replica that has stopped. Dragonboat never does, and a gauge that
// stayed registered would go on reading the stopped replica after the next start.
func dropReplicaSeries(run *Replica) {
	for _, name := range replicaSeries {
		metrics.UnregisterMetric(
			fmt.Sprintf(`dragonboat_raftnode_%s{shardid="%d",replicaid="%d"}`, name, run.Shard, uint64(run.ID)))
	}
}

// dropTransportGauges lets the next NodeHost of this process register its own gauges of connections.
func dropTransportGauges() {
	metrics.UnregisterMetric("dragonboat_transport_message_connections")
	metrics.UnregisterMetric("dragonboat_transport_snapshot_connections")
}

// Gatherer returns the engine's series for this host's metrics page. It returns none while a host of another fleet is
// open in the process, because the series name shards and replicas but no fleet.
func (e *Engine) Gatherer() prometheus.Gatherer {
	return prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
		if !openHosts.oneFleet(e.host) {
			return nil, nil
		}
		return gatherEngine()
	})
}
