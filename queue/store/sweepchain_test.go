package store

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// walk publishes to shards in ascending order. Each flush shares one shard with the flush before.
func (s *swept) walk(from, flushes uint64) {
	p := newPublisher()
	for id := from; id < from+flushes; id++ {
		p.publish(s.t, shard(s.t, s.Store, id), 1)
		p.publish(s.t, shard(s.t, s.Store, id+1), 1)
		s.Sync()
	}
}

func TestChainsOfTablesAreMerged(t *testing.T) {
	t.Parallel()
	s := openSwept(t, newSmallFS())
	afterRound := func(written int) int {
		s.sweeper.takenAt = time.Now()
		s.removals.take()
		s.removals.written = written
		require.NoError(t, s.sweeper.round(t.Context(), false))
		return int(s.Metrics().Levels[0].Sublevels)
	}
	const quiet, busy = 0, 1 << 30
	s.walk(100, chainSublevels-1)
	require.Equal(t, chainSublevels-1, afterRound(quiet), "a short chain stays")

	s.walk(200, 30)
	s.walk(300, chainSublevels)
	require.EqualValues(t, 30, s.Metrics().Levels[0].Sublevels, "Pebble leaves the chain")
	require.Equal(t, chainSublevels, afterRound(busy), "the longest chain goes first")
	require.Equal(t, chainSublevels, afterRound(busy))
	require.Equal(t, chainSublevels-1, afterRound(quiet))
	for id := uint64(201); id < 230; id++ {
		require.Equal(t, 2, countMessages(t, shard(t, s.Store, id)))
	}
}
