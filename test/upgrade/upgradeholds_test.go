//go:build linux && upgrade

package upgrade

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

// TestUpgradeHolds: a home of the release can neither list nor lift holds, and the error says so at either host.
func TestUpgradeHolds(t *testing.T) {
	t.Parallel()
	onlyBelow(t, queue.LevelKeep)
	u := startRelease(t, 2, 1)
	upgraded, older := u.Full()[0], u.Full()[1]
	u.oldCommand("queue", "create", "q")
	u.oldCommand("group", "create", "q", queue.DefaultGroup)
	u.queues = append(u.queues, "q")
	u.swap(upgraded, rig.Program(t))
	old := u.Client(client.Options{Addrs: []string{older.API}})
	u.MoveLeaderAndHome(old, "q", older, older)

	lift := &tierqv1.LiftHoldsRequest{Queue: "q", All: true}
	for _, c := range []*client.Client{old, u.Client(client.Options{Addrs: []string{upgraded.API}})} {
		_, err := c.ListHolds(t.Context(), &tierqv1.ListHoldsRequest{Queue: "q"})
		require.ErrorContains(t, err, "finish the upgrade")
		_, err = c.LiftHolds(t.Context(), lift)
		require.ErrorContains(t, err, "finish the upgrade")
	}

	u.swap(older, rig.Program(t))
	_, err := old.LiftHolds(t.Context(), lift)
	require.NoError(t, err)
	u.finish()
}
