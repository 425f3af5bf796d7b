package queue_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

func TestLatestBeginsLivesAndEndsNone(t *testing.T) {
	const latest = t0 + 8*queue.Hour
	o := queue.QueueOptions{TTLMs: queue.Hour}
	c := &queue.Enqueue{Stamp: t0, Publishes: []queue.Publish{
		{Latest: latest, Messages: []queue.Message{{VisibleAt: t0 + 1000}}},
	}}
	require.Equal(t, code.InvalidArgument, shardAt(t, queue.LevelCollect, o).Do(c).Code)

	m := shardAt(t, queue.LevelKeep, o)
	require.EqualValues(t, t0, m.Do(c).Clock)
	got, _, err := m.Message(1)
	require.NoError(t, err)
	require.Equal(t, []queue.Stamp{latest, t0 + 1000, latest + queue.Hour},
		[]queue.Stamp{got.Stamp, got.VisibleAt, got.ExpiresAt})
	require.NoError(t, m.Check())
}
