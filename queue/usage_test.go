package queue_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/queuetest"
)

// requireOverhead checks the kept counts, and compares them with a walk over all keys.
func requireOverhead(t *testing.T, m *queuetest.Machine, want int) {
	t.Helper()
	require.EqualValues(t, want, m.Usage().OverheadBytes)
	it, err := m.Shard().NewIter([]byte{0}, []byte{0xff})
	require.NoError(t, err)
	defer it.Close()
	var walked queue.Usage
	for ok := it.First(); ok; ok = it.Next() {
		value, err := it.Value()
		require.NoError(t, err)
		require.NoError(t, walked.AddPair(it.Key(), value))
	}
	require.Equal(t, walked, m.Usage())
}

func TestUsageCountsDedupIDs(t *testing.T) {
	skipIfShort(t)
	m, now := queuetest.New(t), queue.Stamp(queue.Day)
	publish := func(from, to int) {
		var p queue.Publish
		for i := from; i < to; i++ {
			p.Messages = append(p.Messages, queue.Message{DedupID: fmt.Append(nil, i)})
		}
		require.Equal(t, code.OK, m.Do(&queue.Enqueue{Stamp: now, Publishes: []queue.Publish{p}}).Code)
	}
	overdue := func() bool {
		overdue, err := m.Overdue(now)
		require.NoError(t, err)
		return overdue
	}
	publish(0, 6000)
	publish(5000, 11_000)
	requireOverhead(t, m, 11_000*(48+64))

	require.NoError(t, m.Reload())
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	require.Error(t, m.CountDedups(ended.Err))
	require.False(t, m.DedupsCounted(), "a start counts only so many")
	publish(11_000, 12_000)
	require.NoError(t, m.CountDedups(t.Context().Err))
	require.True(t, m.DedupsCounted())
	requireOverhead(t, m, 12_000*(48+64))

	require.False(t, overdue())
	now += queue.Hour
	publish(0, 100) // These ids have run out and are still stored.
	for i := 0; overdue(); i++ {
		require.Less(t, i, 12)
		m.Do(&queue.Retention{Stamp: now})
	}
	requireOverhead(t, m, 12_100*48+100*64)
}

func TestUsageCountsRecords(t *testing.T) {
	m, now := queuetest.New(t), queue.Stamp(queue.Day)
	m.Do(&queue.Enqueue{Stamp: now, Publishes: []queue.Publish{{
		Producer: queue.Producer{Kind: queue.ProducerClient, ID: 1},
		Messages: []queue.Message{{Seq: 1, Body: []byte("x")}, {Seq: 2}, {Seq: 3, VisibleAt: now + queue.Hour}},
	}}})
	const published = 3*48 + 48 + 64
	requireOverhead(t, m, published)
	var config queue.GroupConfig
	config.EnsureDefaults()
	m.Do(&queue.Group{Stamp: now, Op: queue.GroupCreate, OperationID: 1, Name: "g", FirstHome: 1, Config: config})
	m.Do(&queue.Expire{Stamp: now, Group: 1, Epoch: 1, Entries: []queue.ExpireEntry{
		{Kind: queue.ExpireUpdate, Address: 1, Attempts: 1, NotBefore: now},
		{Kind: queue.ExpireDead, Address: 2, Attempts: 1},
	}})
	requireOverhead(t, m, published+2*64)
	overdue, err := m.Overdue(now + queue.Day)
	require.NoError(t, err)
	require.True(t, overdue, "the producer is idle")
}
