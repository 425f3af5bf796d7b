package home

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

func (p *fakeReplica) ticks() (n int) {
	for _, c := range p.commands() {
		if _, ok := c.(*queue.Retention); ok {
			n++
		}
	}
	return n
}

func TestOnlyADueMessageCostsATick(t *testing.T) {
	bubble(t, 1, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
		r.create("g", r.replicas[0], queue.GroupConfig{})
		r.send(100, func(m *queue.Message) { m.VisibleAt = r.stamp() + 20_000 })
		for range 10 {
			r.send(1)
			require.Equal(t, []code.Code{code.OK}, ack(t, k, get(t, k, ReceiveRequest{Wait: time.Second})[0].Receipt))
			require.Empty(t, get(t, k, ReceiveRequest{Wait: time.Second}))
		}
		require.Zero(t, r.replicas[0].ticks())
		require.Len(t, get(t, k, ReceiveRequest{Max: 100, Wait: 20 * time.Second}), 100)
		require.Equal(t, 1, r.replicas[0].ticks())
	})
}

// The cancel is stamped before the due time and committed after it, while the home's tick is still on its way.
func TestACancelThatIsCommittedFirstWins(t *testing.T) {
	bubble(t, 1, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
		r.create("g", r.replicas[0], queue.GroupConfig{})
		r.send(2, func(m *queue.Message) { m.VisibleAt = r.stamp() + 1000 })
		r.setDelay(100 * time.Millisecond)
		cancel := &queue.Retention{Stamp: r.stamp() + 999, Delayed: []queue.DelayedChange{{Address: 1}}}
		time.AfterFunc(1050*time.Millisecond, func() { r.commit(cancel, nil) })
		require.Equal(t, []int{2}, bodies(get(t, k, ReceiveRequest{Max: 2, Wait: 5 * time.Second})))
	})
}

func TestAFailedTickIsReportedAndRepeated(t *testing.T) {
	bubble(t, 1, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
		r.create("g", r.replicas[0], queue.GroupConfig{})
		r.send(1, func(m *queue.Message) { m.VisibleAt = r.stamp() + 1000 })
		r.replicas[0].setFate(func(queue.Command) fate { return fateRefuse })
		_, err := k.Receive(within(time.Minute), "g", ReceiveRequest{Wait: 3 * time.Second})
		require.True(t, code.Is(err, code.ReadOnlyDegraded), "%v", err)
		r.replicas[0].setFate(nil)
		require.Len(t, get(t, k, ReceiveRequest{Wait: 10 * time.Second}), 1)
	})
}
