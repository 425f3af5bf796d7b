package home

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

func TestExpiredHeadFreesItsKey(t *testing.T) {
	bubble(t, 1, queue.QueueOptions{Ordering: queue.OrderKey}, func(t *testing.T, r *fakeRaft, k *Keeper) {
		r.create("g", r.replicas[0], queue.GroupConfig{DelaysMs: []uint64{queue.Hour}})
		end := r.stamp() + 5000
		r.send(1, func(m *queue.Message) { m.Key, m.ExpiresAt = []byte("k"), end })
		r.send(1, func(m *queue.Message) { m.Key = []byte("k") })
		head := get(t, k, ReceiveRequest{Wait: time.Second})
		nacked := codes(t)(k.Nack(within(time.Second), "g", []NackItem{{Receipt: head[0].Receipt}}))
		require.Equal(t, []code.Code{code.OK}, nacked)
		require.Equal(t, []int{2}, bodies(get(t, k, ReceiveRequest{Wait: 20 * time.Second})))
		require.Equal(t, end, r.stamp())
	})
}

func TestChangeBehindTheHeadFreesTheKey(t *testing.T) {
	for due, next := range map[queue.Stamp]int{0: 3, stampZero: 2} { // cancelled, rescheduled
		bubble(t, 1, queue.QueueOptions{Ordering: queue.OrderKey}, func(t *testing.T, r *fakeRaft, k *Keeper) {
			r.create("g", r.replicas[0], queue.GroupConfig{})
			for _, visible := range []queue.Stamp{0, r.stamp() + queue.Hour, 0} {
				r.send(1, func(m *queue.Message) { m.Key, m.VisibleAt = []byte("k"), visible })
			}
			head := get(t, k, ReceiveRequest{Wait: time.Second})
			r.must(&queue.Retention{Stamp: r.stamp(), Delayed: []queue.DelayedChange{{Address: 2, NewVisibleAt: due}}})
			require.Empty(t, get(t, k, ReceiveRequest{Wait: 3 * time.Second}))
			ack(t, k, head[0].Receipt)
			require.Equal(t, []int{next}, bodies(get(t, k, ReceiveRequest{Wait: time.Second})))
		})
	}
}

func TestParkedMessagesComeInAddressOrder(t *testing.T) {
	bubble(t, 1, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
		r.create("g", r.replicas[0], queue.GroupConfig{})
		r.send(3)
		r.must(&queue.Retention{Stamp: r.stamp(), Park: []queue.Address{1}})
		require.Equal(t, []int{1, 2, 3}, bodies(get(t, k, ReceiveRequest{Max: 10, Wait: time.Second})))
	})
}

func TestExpiredLetterIsNotRedrivenAtTheOldLevel(t *testing.T) {
	bubble(t, 1, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
		r.create("g", r.replicas[0], queue.GroupConfig{MaxAttempts: 1, LeaseMs: 500})
		r.send(1, func(m *queue.Message) { m.ExpiresAt = r.stamp() + 5000 })
		require.Len(t, get(t, k, ReceiveRequest{Wait: time.Second}), 1)
		pass(time.Minute)
		_, err := k.Redrive(within(time.Minute), "g", nil, 10)
		require.Equal(t, code.MutationFenced, refusal(t, err))
	})
}
