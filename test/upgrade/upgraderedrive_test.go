//go:build linux && upgrade

package upgrade

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

// TestUpgradeRedrive: while a host of the release runs, the command still redrives the letters in a group, and refuses
// those in a dead-letter queue. Afterwards they return, and the release's command redrives as before.
func TestUpgradeRedrive(t *testing.T) {
	t.Parallel()
	onlyBelow(t, queue.LevelLimits)
	u := startRelease(t, 2, 1)
	upgraded, older := u.Full()[0], u.Full()[1]
	for _, line := range []string{
		"queue create q", "queue create dead", "group create q keeps", "group create q moves --dead-letter-queue dead",
		"send q m",
	} {
		u.oldCommand(strings.Fields(line)...)
	}
	u.queues = append(u.queues, "q", "dead")
	c := u.Client(client.Options{})
	reject := func(group string) {
		ds, err := c.Receive(t.Context(), "q", group, client.ReceiveOptions{Wait: 20 * time.Second})
		require.NoError(t, err)
		require.Len(t, ds, 1)
		_, err = c.Reject(t.Context(), "q", group, "no", ds[0].Receipt)
		require.NoError(t, err)
	}
	reject("moves")
	rig.Eventually(t, rig.ReadyWithin, "the letter has moved", func() error {
		if g, err := u.Group("q", "moves"); g.GetExported() == 0 {
			return fmt.Errorf("not yet: %v", err)
		}
		return nil
	})
	u.swap(upgraded, rig.Program(t))

	const one = "REDRIVEN  SKIPPED\n1         0\n"
	for _, at := range []*rig.Host{upgraded, older} {
		reject("keeps")
		require.Equal(t, one, u.Command(at, "dead", "redrive", "q", "--group", "keeps", "--all"))
		r := rig.CLI(t, time.Minute, nil, "dead", "redrive", "q", "--group", "moves", "--all", "--addr", at.API)
		require.NotZero(t, r.Exit)
		require.Contains(t, r.Stderr, "finish the upgrade")
		r = rig.CLI(t, time.Minute, nil, "dead", "list", "q", "--group", "moves", "--addr", at.API)
		require.Zero(t, r.Exit)
		require.Contains(t, r.Stderr, "in the dead-letter queue dead")
	}

	u.swap(older, rig.Program(t))
	u.swap(u.Witness(), rig.Program(t))
	rig.Eventually(t, rig.ReadyWithin, "the letter returns", rig.Sparingly(func() error {
		r := rig.CLI(t, time.Minute, nil, "dead", "redrive", "q", "--group", "moves", "--all", "--addr", older.API)
		if r.Stdout != one {
			return fmt.Errorf("%s%s", r.Stdout, r.Stderr)
		}
		return nil
	}))
	reject("keeps")
	require.Equal(t, one, u.oldCommand("dead", "redrive", "q", "--group", "keeps", "--all"))
	u.finish()
}
