package home

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
)

func TestRedrivenMessagesTakeTheirPlaceInTheirKey(t *testing.T) {
	for _, batches := range []bool{false, true} {
		d := newDesk(t, queue.QueueOptions{Ordering: queue.OrderKey}, queue.GroupConfig{KeyBatches: batches})
		d.send(600, of("a"))
		d.release(d.receive(1), ReleaseOptions{})
		for _, buried := range [][]queue.Address{{7, 9, 500}, {1, 2, 8}} {
			require.Equal(t, 3, d.act(ActBury, buried...))
			d.redriveAll()
		}
		var got []queue.Address
		for ds := d.receive(5); len(ds) > 0; ds = d.receive(5) {
			got = append(got, addresses(ds)...)
			d.ack(ds)
		}
		require.Len(t, got, 600)
		require.True(t, slices.IsSorted(got), "%v", got)
	}
}

// A consumer may reach a new partition before the queue's options do.
func TestKeyOrderHoldsForAConsumerThatCameBeforeTheOptions(t *testing.T) {
	bubble(t, 1, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
		r.create("g", r.replicas[0], queue.GroupConfig{})
		require.Empty(t, get(t, k, ReceiveRequest{}))
		r.must(&queue.Retention{Options: &queue.QueueOptions{Ordering: queue.OrderKey}})
		r.send(3, func(m *queue.Message) { m.Key = []byte("a") })
		require.Len(t, get(t, k, ReceiveRequest{Max: 3}), 1)
		require.Empty(t, get(t, k, ReceiveRequest{Max: 3}))
	})
}
