package queue_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/queuetest"
)

// keysWritten returns the store's sequence number, which rises by one with each key that is set or deleted.
func keysWritten(t *testing.T, m *queuetest.Machine) uint64 {
	shard, err := m.Store.Shard(1)
	require.NoError(t, err)
	snapshot := shard.ReadSnapshot()
	defer snapshot.Close()
	return uint64(m.Store.Metrics().Snapshots.EarliestSeqNum)
}

func TestCountingTheEndsCostsPublishesAndAcksNoWrite(t *testing.T) {
	const messages = 200
	type cost struct{ keys, entries uint64 }
	costAt := func(level uint32, f queue.Filter) cost {
		m := shardAt(t, level, queue.QueueOptions{})
		g := subscribe(t, m, t0, f)
		keys, entries := keysWritten(t, m), len(m.Log)
		for range messages {
			a := put(m, t0, typed("a")...).Address
			if ackFor(m, g, a, a); a%50 == 0 {
				settle(t, m, t0)
			}
		}
		require.EqualValues(t, messages, countersOf(m, g).Acked)
		return cost{keysWritten(t, m) - keys, uint64(len(m.Log) - entries)}
	}
	for _, f := range []queue.Filter{"", ofType("a")} {
		without, with := costAt(queue.LevelKeep, f), costAt(queue.LevelEnds, f)
		t.Logf("filter %q: level 8 %+v, level 9 %+v", f, without, with)
		require.Greater(t, without.keys, uint64(2*messages))
		require.Equal(t, without, with)
	}
}
