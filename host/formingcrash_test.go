package host

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/internal/fleettest"
)

// A host that forms a fleet may save its copy of the catalog, and crash before its identity has the fleet's id.
func TestCatalogCopyAheadOfTheIdentity(t *testing.T) {
	fleettest.Run(t, testCatalogCopyAheadOfTheIdentity)
}

func testCatalogCopyAheadOfTheIdentity(t *testing.T) {
	f := newTestFleet(t, 2, 1)
	f.startAll()
	fleet := f.hosts[1].roster.FleetName()
	setFleet := func(id uint64, fleet string) {
		f.stop(id)
		identity, err := datadir.ReadIdentity(f.config(id).DataDir)
		require.NoError(t, err)
		require.NoError(t, identity.SetFleet(fleet, identity.Members()))
	}
	for _, crashed := range [][]uint64{{1}, {1, 2}} {
		for _, id := range crashed {
			setFleet(id, "")
		}
		f.start(crashed...)
		f.ready()
		for _, id := range crashed {
			require.Equal(t, fleet, f.hosts[id].roster.FleetName())
		}
	}

	setFleet(1, catalog.FleetID{1}.String())
	_, err := Open(f.config(1))
	require.ErrorContains(t, err, "its catalog.copy is of fleet "+fleet)
}
