//go:build linux && upgrade

package upgrade

import (
	"testing"
)

// The release must serve the consumers of a new host, also the first release, which has no stream for polls.
func TestUpgradeForwardsToAnOldHome(t *testing.T) {
	t.Parallel()
	m := startMixed(t, 2, 1)
	m.AwaitForwarded("q", m.Hosts[1], m.old, func() {})
}
