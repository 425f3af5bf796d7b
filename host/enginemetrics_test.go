package host

import (
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/internal/fleettest"
)

// engineSeries returns the engine's series of one replica of the catalog.
func engineSeries(t *testing.T, replica uint64) map[string]float64 {
	families, err := EngineGatherer().Gather()
	require.NoError(t, err)
	series := map[string]float64{}
	for _, family := range families {
		for _, m := range family.Metric {
			labels := map[string]uint64{}
			for _, l := range m.Label {
				labels[l.GetName()], _ = strconv.ParseUint(l.GetValue(), 10, 64)
			}
			if labels["shardid"] == catalog.ShardID && labels["replicaid"] == replica {
				series[strings.TrimPrefix(family.GetName(), "dragonboat_raftnode_")] = m.GetUntyped().GetValue()
			}
		}
	}
	return series
}

// All fleets of a process share the engine's series.
func TestEngineSeriesFollowTheReplica(t *testing.T) {
	fleettest.Run(t, testEngineSeriesFollowTheReplica)
}

func testEngineSeriesFollowTheReplica(t *testing.T) {
	f := newTestFleet(t, 2, 0)
	for range 2 { // the second start needs an election, so its term is higher
		f.startAll()
		var replica uint64
		eventually(t, "the gauges show the running replica", func() bool {
			id, _ := f.hosts[1].SelfReplica(catalog.ShardID)
			leader, term := f.hosts[1].engine.OwnLeader(catalog.ShardID)
			replica = uint64(id)
			series := engineSeries(t, replica)
			return leader != 0 && series["has_leader"] == 1 && series["term"] == float64(term)
		})
		require.Len(t, engineSeries(t, replica), 8)
		f.stopAll()
		require.Empty(t, engineSeries(t, replica))
	}
}
