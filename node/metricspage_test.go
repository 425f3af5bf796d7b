package node

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/queue"
)

// TestMetricsAreDocumented checks the type, labels and help of each metric of a fleet against the reference page, which
// is generated from the source.
func TestMetricsAreDocumented(t *testing.T) { fleettest.Run(t, testMetricsAreDocumented) }

func testMetricsAreDocumented(t *testing.T) {
	onOneFleet(t, 90*time.Second, map[string]func(*adminFleet){"scrapes": testScrapesAreDocumented})
}

func testScrapesAreDocumented(f *adminFleet) {
	page, err := os.ReadFile("../docs/reference/metrics.md")
	require.NoError(f.t, err)
	f.create("q", queue.QueueOptions{})
	f.group("q", "g", queue.GroupConfig{})
	f.reject("q", "g", "m", 1)
	rows := map[string]bool{}
	for _, n := range f.d.Nodes {
		families, err := n.gatherer().Gather()
		require.NoError(f.t, err)
		for _, m := range families {
			if !strings.HasPrefix(m.GetName(), "tierq_") {
				continue
			}
			var labels []string
			for _, l := range m.GetMetric()[0].GetLabel() {
				labels = append(labels, "`"+l.GetName()+"`")
			}
			kind := strings.ToLower(m.GetType().String())
			row := fmt.Sprintf("| `%s` | %s | %s | %s |", m.GetName(), kind, strings.Join(labels, ", "), m.GetHelp())
			rows[row] = true
		}
	}
	require.Greater(f.t, len(rows), 50)
	for row := range rows {
		assert.True(f.t, strings.Contains(string(page), row), "the page lacks %s", row)
	}
}
