package queue_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/test/testseed"
)

var delayedByte = queue.Message{Body: []byte("x"), VisibleAt: t0 + 1}

func newKeepingQueue(t *testing.T, o queue.QueueOptions) (*workQueue, queue.GroupID) {
	q := newWorkQueue(t, o)
	q.Do(&queue.Retention{Stamp: t0, FormatLevel: queue.LevelKeep, Binding: true})
	return q, create(t, q.Machine, "g", queue.Start{})
}

func TestDenseAckLeavesParkedMessagesToTheCollection(t *testing.T) {
	q, g := newKeepingQueue(t, queue.QueueOptions{MaxMessages: 400})
	q.send(400, delayedByte)
	q.now++
	q.ack(g, 2, 126, 2)
	require.Equal(t, 400-63, q.stored(), "a small Ack deletes at once")
	q.ack(g, 202, 328, 2)
	require.Equal(t, 400-63, q.stored())
	require.Equal(t, 400-63-64, q.wantedBytes())
	q.RequireSame()
	settle(t, q.Machine, q.now)
	require.Equal(t, 400-63-64, q.stored())

	q.ack(g, 1, 127, 2)
	require.Equal(t, 63+2*64, q.send(400, oneByte), "finished messages take no room")
	q.RequireSame()
}

func TestDenseAckDeletesAtOnceBelowLevelKeep(t *testing.T) {
	q := newWorkQueue(t, queue.QueueOptions{})
	g := create(t, q.Machine, "g", queue.Start{})
	q.send(200, delayedByte)
	q.ack(g, 2, 200, 2)
	require.Equal(t, 100, q.stored())
}

// Delayed messages are acked in random order, beside housekeeping. The ranges in memory grow, within their bound.
func TestScatteredAcksOfDelayedMessages(t *testing.T) {
	needsManyMessages(t)
	const messages, near = 20_000, 2
	queue.LowerMaxNear(t, near)
	queue.LowerMaxFinished(t, 300)
	random := rand.New(rand.NewPCG(testseed.Or(t, 1), 0))
	q, g := newKeepingQueue(t, queue.QueueOptions{})
	q.send(messages, delayedByte)
	q.now++
	most := 0
	for order := random.Perm(messages); len(order) > 0; {
		n := min(1+random.IntN(300), len(order))
		c := &queue.Ack{Stamp: q.now, Group: g, Epoch: 1}
		for _, i := range slices.Sorted(slices.Values(order[:n])) {
			c.Ranges = append(c.Ranges, queue.AddressRange{First: queue.Address(i + 1), Last: queue.Address(i + 1)})
		}
		r := q.Do(c)
		require.Equal(t, code.OK, r.Code)
		require.Equal(t, slices.Repeat([]queue.AckState{queue.AckDone}, n), r.Acks)
		order, most = order[n:], max(most, q.MostNearRanges(g))
		switch random.IntN(20) {
		case 0:
			require.NoError(t, q.Check())
			require.Equal(t, slices.Repeat([]queue.AckState{queue.AckAlready}, n), q.Do(c).Acks)
		case 1:
			require.NoError(t, q.Reload())
		case 2, 3, 4, 5:
			q.Do(&queue.Retention{Stamp: q.now, ReclaimLine: messages})
		}
	}
	require.Greater(t, most, near)
	require.LessOrEqual(t, most, 17*near)
	settle(t, q.Machine, q.now)
	require.Zero(t, q.stored())
	require.Zero(t, q.Meta().Counters.Delayed)
	q.RequireSame()
}
