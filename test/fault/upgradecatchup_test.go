//go:build linux && upgrade

package fault

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
)

// TestUpgradeCatchesUpAcrossVersions leaves a host behind the log in each pairing of versions. Only a new member under
// a new leader fetches, and the release then opens what that member has written.
func TestUpgradeCatchesUpAcrossVersions(t *testing.T) {
	u := startRelease(t, 3, 0)
	old, newer, member := u.hosts[0], u.hosts[1], u.hosts[2]
	for _, h := range []*host{newer, member} {
		h.configure("catch_up: {log_entries: 100}\n")
		u.swap(h, tierq(t))
	}
	c := u.client(client.Options{})
	u.createQueue(c, "q", nil)
	u.queues = append(u.queues, "q")
	publishNoise(t, c, "q", 20, 1<<20)
	q, err := u.describe("q")
	require.NoError(t, err)
	absence := func(leader, away *host, entries uint64) {
		eventually(t, readyWithin, "the lead moves", func() error {
			return c.MoveLeader(t.Context(), q.Partitions[0].Shard, leader.id)
		})
		away.kill()
		u.outrun("q", entries, func() { publishNoise(t, c, "q", 200, 8) })
		u.bringBack(away, away.program)
		u.awaitNoCatchUp()
		u.awaitConverged("q")
	}
	absence(old, member, 21_000) // the release cuts its log after 20,000 entries
	require.NotEmpty(t, member.events("snapshot-received"))
	absence(newer, old, 1000)
	require.NotEmpty(t, old.events("snapshot-received"))
	absence(newer, member, 1000)
	require.NotEmpty(t, member.events("catch-up-proven"))
	require.Empty(t, member.events("source-left-out"))

	require.NoError(t, os.WriteFile(member.config, []byte(u.yaml(member)), 0o600))
	u.swap(member, *releaseFlag)
	publishNoise(t, c, "q", 10, 8)
	u.finish()
}
