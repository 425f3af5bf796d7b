//go:build linux && upgrade

package upgrade

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

// TestUpgradeCatchesUpAcrossVersions leaves a host behind the log in each pairing of versions. Beside the first
// release only a new member under a new leader fetches, and beside a later release every host does. The release then
// opens what the new member has written.
func TestUpgradeCatchesUpAcrossVersions(t *testing.T) {
	t.Parallel()
	const shortLog = "catch_up: {log_entries: 100}\n"
	u := startRelease(t, 3, 0)
	old, newer, member := u.Hosts[0], u.Hosts[1], u.Hosts[2]
	oldLog, across := uint64(21_000), "snapshot-received" // the first release cuts its log after 20,000 entries
	if !u.release.first {
		oldLog, across = 1000, "catch-up-proven"
		old.Configure(shortLog)
		u.swap(old, rig.Flags.Release)
	}
	for _, h := range []*rig.Host{newer, member} {
		h.Configure(shortLog)
		u.swap(h, rig.Program(t))
	}
	c := u.Client(client.Options{})
	u.CreateQueue(c, "q", nil)
	u.queues = append(u.queues, "q")
	rig.PublishNoise(t, c, "q", 20, 1<<20)
	q, err := u.Describe("q")
	require.NoError(t, err)
	absence := func(leader, away *rig.Host, entries uint64, event string) {
		before := len(away.Events(event))
		rig.Eventually(t, rig.ReadyWithin, "the lead moves", func() error {
			return c.MoveLeader(t.Context(), q.Partitions[0].Shard, leader.ID)
		})
		away.Kill()
		u.Outrun("q", entries, func() { rig.PublishNoise(t, c, "q", 200, 8) })
		u.bringBack(away, away.Program)
		u.AwaitNoCatchUp()
		u.AwaitConverged("q")
		require.Greater(t, len(away.Events(event)), before, event)
	}
	absence(old, member, oldLog, across)
	absence(newer, old, 1000, across)
	absence(newer, member, 1000, "catch-up-proven")
	require.Empty(t, member.Events("source-left-out"))

	require.NoError(t, os.WriteFile(member.Config, []byte(u.YAML(member)), 0o600))
	u.swap(member, rig.Flags.Release)
	rig.PublishNoise(t, c, "q", 10, 8)
	u.finish()
}
