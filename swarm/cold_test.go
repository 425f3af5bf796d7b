package swarm

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// numberedShards has the shards from 1 to n.
type numberedShards struct {
	ColdHost
	n uint64
}

func (h numberedShards) Shards() int { return int(h.n) }

func (h numberedShards) Next(after uint64) uint64 { return (after + 1) % (h.n + 1) }

func coldAuditor(t *testing.T, dir string) *Auditor {
	a := NewAuditor(AuditOptions{
		Cold: numberedShards{n: 100_000}, Dir: dir, Version: "2", OnError: func(err error) { t.Error(err) },
	})
	t.Cleanup(a.Close)
	return a
}

func TestASweepIsSpreadOverItsPeriodAndOutlivesRestarts(t *testing.T) {
	dir, visits := t.TempDir(), map[uint64]int{}
	for range 22 {
		before := len(visits)
		s := coldAuditor(t, dir).newSweep("turn", 24*time.Hour, func(_ context.Context, shard uint64) { visits[shard]++ })
		s.counted = s.counted.Add(-time.Hour)
		s.advance(t.Context())
		require.LessOrEqual(t, len(visits)-before, 4700, "visits of an hour")
	}
	require.Len(t, visits, 100_000)
	require.Equal(t, 2, visits[1])
}

func TestAWakeAsksForNoRoundAndLeavesNoRecord(t *testing.T) {
	a, own := coldAuditor(t, t.TempDir()), Replica{ID: 2, Applied: 90, Checkpoint: 40, Recovery: 1}
	a.Woke(7, own)
	own.Applied++
	require.False(t, a.noteNeed(7, own))

	seen := a.records.get(7)
	a.Woke(7, own)
	a.records.shed(7, seen)
	require.Len(t, a.records.shards(), 1, "the replica runs again")

	a.records.saveAll()
	a.records.shed(7, a.records.get(7))
	require.Empty(t, a.records.shards())
	require.NoFileExists(t, a.records.path(7))

	a.Woke(7, own)
	a.Installed(7)
	a.records.shed(7, a.records.get(7))
	require.True(t, a.records.get(7).Copy, "a verdict depends on this record")
}
