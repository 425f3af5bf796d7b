package home

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

func ofSQS(end queue.Stamp) func(*queue.Message) {
	return func(m *queue.Message) { m.Headers, m.ExpiresAt = []queue.Header{{Name: queue.SQSHeader}}, end }
}

// lengthenLives does to the fake state what a time to live of an hour does to a real one.
func (r *fakeRaft) lengthenLives() {
	s := r.replicas[0].state
	s.mu.Lock()
	defer s.mu.Unlock()
	s.meta.Options.Version++
	for _, m := range s.messages {
		m.ExpiresAt = m.Stamp + queue.Hour
	}
}

func TestARevivedMessageIsDelivered(t *testing.T) {
	bubble(t, 1, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
		r.create("g", r.replicas[0], queue.GroupConfig{LeaseMs: queue.Hour})
		r.send(2, ofSQS(r.stamp()+5000))
		pass(6 * time.Second)
		r.send(1, ofSQS(r.stamp()+5000))
		held := get(t, k, ReceiveRequest{Max: 10, Wait: time.Second})
		require.Equal(t, []int{3}, bodies(held))
		r.lengthenLives()
		require.Equal(t, []int{1, 2}, bodies(get(t, k, ReceiveRequest{Max: 10, Wait: 10 * time.Second})))
		ack(t, k, held[0].Receipt)
	})
}

func TestARetryWaitsPastTheOldEndOfALife(t *testing.T) {
	bubble(t, 1, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
		r.create("g", r.replicas[0], queue.GroupConfig{DelaysMs: []uint64{15_000}})
		r.send(1, ofSQS(r.stamp()+5000))
		receipt := get(t, k, ReceiveRequest{Wait: time.Second})[0].Receipt
		require.Equal(t, []code.Code{code.OK},
			codes(t)(k.Nack(within(time.Second), "g", []NackItem{{Receipt: receipt}})))
		r.lengthenLives()
		require.Empty(t, get(t, k, ReceiveRequest{Wait: 10 * time.Second}))
		require.Len(t, get(t, k, ReceiveRequest{Wait: 10 * time.Second}), 1)
	})
}
