//go:build linux && upgrade

package fault

import "testing"

// The release has no stream for polls, and must still serve the consumers of a new host.
func TestUpgradeForwardsToAnOldHome(t *testing.T) {
	m := startMixed(t, 2, 1)
	m.awaitForwarded("q", m.hosts[1], m.old, func() {})
}
