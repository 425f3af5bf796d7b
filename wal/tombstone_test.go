package wal

import (
	"testing"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"
)

// An idle shard fills the oldest segment, which therefore stays. That segment keeps only the tombstone of a replica
// that has records in it, also after a restart.
func TestOldSegmentKeepsOnlyItsOwnTombstones(t *testing.T) {
	const idle, busy, early = 1, 2, 3
	fs := newCrashFS()
	l, err := openFS(testOptions(1<<20), fs)
	require.NoError(t, err)
	next := uint64(1)
	passUntil := func(replicas int) {
		from := next
		require.Eventually(t, func() bool {
			save(t, l, busy, next, 1, 40_000)
			require.NoError(t, l.RemoveEntriesTo(busy, 1, next-1))
			next++
			l.mu.Lock()
			defer l.mu.Unlock()
			return next > from+100 && len(l.replicas) == replicas
		}, 30*time.Second, time.Millisecond)
	}
	save(t, l, idle, 1, 48, 20_000) // begins a segment, so the next record lies in the same segment
	require.NoError(t, l.SaveBootstrapInfo(early, 1, raftpb.Bootstrap{Join: true}))
	passUntil(3)
	require.NoError(t, l.RemoveNodeData(early, 1))
	for round := range uint64(2) {
		for s := 100 * (round + 1); s < 100*(round+1)+20; s++ {
			require.NoError(t, l.SaveBootstrapInfo(s, 1, raftpb.Bootstrap{Join: true}))
			require.NoError(t, l.RemoveNodeData(s, 1))
		}
		passUntil(3)
		require.NoError(t, l.Close())
		l, err = openFS(testOptions(1<<20), fs)
		require.NoError(t, err)
		infos, err := l.ListNodeInfo()
		require.NoError(t, err)
		require.Empty(t, infos, "a removed replica is back")
	}
	require.NoError(t, l.Close())
}
