//go:build linux && upgrade

package fault

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
)

// TestUpgradeCatchesUpAcrossVersions leaves a host behind the log in each pairing of versions. Beside the first
// release only a new member under a new leader fetches, and beside a later release every host does. The release then
// opens what the new member has written.
func TestUpgradeCatchesUpAcrossVersions(t *testing.T) {
	const shortLog = "catch_up: {log_entries: 100}\n"
	u := startRelease(t, 3, 0)
	old, newer, member := u.hosts[0], u.hosts[1], u.hosts[2]
	oldLog, across := uint64(21_000), "snapshot-received" // the first release cuts its log after 20,000 entries
	if !u.release.first {
		oldLog, across = 1000, "catch-up-proven"
		old.configure(shortLog)
		u.swap(old, *releaseFlag)
	}
	for _, h := range []*host{newer, member} {
		h.configure(shortLog)
		u.swap(h, tierq(t))
	}
	c := u.client(client.Options{})
	u.createQueue(c, "q", nil)
	u.queues = append(u.queues, "q")
	publishNoise(t, c, "q", 20, 1<<20)
	q, err := u.describe("q")
	require.NoError(t, err)
	absence := func(leader, away *host, entries uint64, event string) {
		before := len(away.events(event))
		eventually(t, readyWithin, "the lead moves", func() error {
			return c.MoveLeader(t.Context(), q.Partitions[0].Shard, leader.id)
		})
		away.kill()
		u.outrun("q", entries, func() { publishNoise(t, c, "q", 200, 8) })
		u.bringBack(away, away.program)
		u.awaitNoCatchUp()
		u.awaitConverged("q")
		require.Greater(t, len(away.events(event)), before, event)
	}
	absence(old, member, oldLog, across)
	absence(newer, old, 1000, across)
	absence(newer, member, 1000, "catch-up-proven")
	require.Empty(t, member.events("source-left-out"))

	require.NoError(t, os.WriteFile(member.config, []byte(u.yaml(member)), 0o600))
	u.swap(member, *releaseFlag)
	publishNoise(t, c, "q", 10, 8)
	u.finish()
}
