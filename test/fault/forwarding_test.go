//go:build linux && integration

package fault

import (
	"testing"

	"github.com/tierq/tierq/test/internal/rig"
)

// A frozen home answers neither its poll nor the end of that poll.
func TestForwardedConsumerLeavesAFrozenHome(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	f := rig.NewFleet(t, 2, 1)
	f.AwaitForwarded("q", f.Hosts[0], f.Hosts[1], f.Hosts[1].Pause)
}
