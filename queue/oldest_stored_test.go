package queue_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/queuetest"
)

func TestOldestStored(t *testing.T) {
	m := queuetest.New(t)
	expect := func(now queue.Stamp, address queue.Address, since queue.Stamp, why string) {
		t.Helper()
		a, at, found, err := m.OldestStored(now)
		require.NoError(t, err)
		require.Equal(t, []any{address, since, address != 0}, []any{a, at, found}, why)
	}
	expect(t0, 0, 0, "nothing is stored")
	m.Do(&queue.Enqueue{Stamp: t0, Publishes: []queue.Publish{{Messages: []queue.Message{{VisibleAt: t0 + 5000}}}}})
	expect(t0+4999, 0, 0, "not due")
	expect(t0+5000, 1, t0+5000, "a delayed message ages from its due time")
	m.Do(publish(t0+2000, "b", "c"))
	expect(t0+6000, 2, t0+2000, "a later message was deliverable earlier")
	m.Do(&queue.Retention{Stamp: t0 + 3000, Park: []queue.Address{2}})
	expect(t0+6000, 2, t0+2000, "a parked message counts")
}
