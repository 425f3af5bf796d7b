package host

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/internal/fleettest"
)

func TestWatchOfAClosingHostPauses(t *testing.T) { fleettest.Run(t, testWatchOfAClosingHostPauses) }

func testWatchOfAClosingHostPauses(t *testing.T) {
	f := newTestFleet(t, 3, 0)
	f.startAll()
	outside, closing := f.join(4, catalog.HostFull), f.running(1)
	eventually(t, "a watch without news has paused", func() bool {
		closing.tasks.Stop()
		began, version := time.Now(), outside.Catalog().Version()
		if outside.catalog.WatchAt(t.Context(), 1) != nil || outside.Catalog().Version() != version {
			return false
		}
		require.GreaterOrEqual(t, time.Since(began), fleetview.RetryPause)
		return true
	})
}
