//go:build linux && upgrade

package upgrade

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

// TestUpgradeKeepsLimitsAndUnmatched: the used tokens, holds and unmatched messages that the release has stored are
// in force at every stage of an upgrade, whichever version is the home. Both programs add to one directory of backups.
func TestUpgradeKeepsLimitsAndUnmatched(t *testing.T) {
	t.Parallel()
	if theRelease(t).level < queue.LevelKeep {
		t.Skip("the release stores none of these")
	}
	u := startRelease(t, 2, 1)
	old := func(line string) string { return u.oldCommand(strings.Fields(line)...) }
	old("queue create q")
	u.queues = append(u.queues, "q")
	old("group create q $default --filter type=a --rate-per-key 1/1d")
	u.reaches(u.release.level)
	old("send q used --key used --header type=a")
	old("receive q --wait 20s --ack")
	old("send q released --key held --header type=a")
	var leased struct{ Receipt string }
	require.NoError(t, json.Unmarshal([]byte(old("receive q --wait 20s --json")), &leased))
	old("settle release q " + leased.Receipt + " --delay 10h --hold key")
	old("send q throttled --key used --header type=a")
	old("send q unmatched --key other --header type=b")
	holds, backups := old("group holds q $default --json"), t.TempDir()
	require.Contains(t, holds, `"key":"held"`)
	u.oldCommand("backup", "run", backups)

	c, upgraded, older := u.Client(client.Options{}), u.Full()[0], u.Full()[1]
	check := func(home *rig.Host, freshKey string) {
		u.MoveLeaderAndHome(c, "q", home, home)
		require.Equal(t, holds, old("group holds q $default --json"))
		old(fmt.Sprintf("send q %s --key %[1]s --header type=a", freshKey))
		require.Equal(t, freshKey+"\n", old("receive q --max 10 --wait 20s --ack"))
		require.Contains(t, old("browse q --unmatched --json"), `"body":"unmatched"`)
	}
	u.swap(upgraded, rig.Program(t))
	check(upgraded, "mixed")
	check(older, "back")
	require.Contains(t, u.Command(upgraded, "backup", "run", backups), "-000002")
	u.swap(older, rig.Program(t))
	u.swap(u.Witness(), rig.Program(t))
	check(older, "after")

	old("group configure q $default --filter type=a|b")
	u.Command(upgraded, "message", "recover", "q", "--group", queue.DefaultGroup, "--all")
	require.Equal(t, "unmatched\n", old("receive q --max 10 --wait 20s --ack"))
	u.finish()
}
