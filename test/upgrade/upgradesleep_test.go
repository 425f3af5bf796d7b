//go:build linux && upgrade

package upgrade

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

// TestUpgradeSleep: idle partitions stay awake beside a host of the first release, and sleep once that host is
// upgraded. Beside a later release they sleep at once.
func TestUpgradeSleep(t *testing.T) {
	t.Parallel()
	u := startRelease(t, 3, 0)
	c := u.Client(client.Options{})
	_, err := c.CreateQueue(t.Context(), &tierqv1.CreateQueueRequest{Name: "idle", Partitions: 6})
	require.NoError(t, err)
	upgrade := func(h *rig.Host) {
		h.Stop()
		h.Program = ""
		h.Restart()
	}
	upgrade(u.Hosts[0])
	upgrade(u.Hosts[1])
	allSleep := func() error {
		if n := u.Sleeping(); n != 3*6 {
			return fmt.Errorf("%d do", n)
		}
		return nil
	}
	if u.release.first {
		for end := time.Now().Add(25 * time.Second); time.Now().Before(end); <-time.After(time.Second) {
			require.Zero(t, u.Sleeping(), "what is tested is that nothing happens, for two idle times")
		}
	} else {
		rig.Eventually(t, 3*rig.ReadyWithin, "all replicas sleep beside the release", rig.Sparingly(allSleep))
	}

	upgrade(u.Hosts[2])
	rig.Eventually(t, 3*rig.ReadyWithin, "all replicas sleep", rig.Sparingly(allSleep))
}
