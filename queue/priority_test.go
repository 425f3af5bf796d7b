package queue_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/queuetest"
)

func urgent(priority uint8, due queue.Stamp) queue.Message {
	return queue.Message{Body: []byte("b"), Priority: priority, VisibleAt: due}
}

func limited() queue.GroupConfig {
	c := config("")
	c.Limits.Rate = queue.Rate{Count: 1, PeriodMs: 1000}
	return c
}

func TestLimitsAndPrioritiesNeedTheirLevel(t *testing.T) {
	m := shardAt(t, queue.LevelDispatch, queue.QueueOptions{})
	group := &queue.Group{Stamp: t0, Op: queue.GroupCreate, OperationID: 7, Name: "g", Config: limited(), FirstHome: 1}
	publish := &queue.Enqueue{Stamp: t0, Publishes: []queue.Publish{{Messages: []queue.Message{urgent(1, 0)}}}}
	require.Equal(t, code.InvalidArgument, m.Do(group).Code)
	require.Equal(t, code.InvalidArgument, m.Do(publish).Code)
	m.Do(&queue.Retention{Stamp: t0, FormatLevel: queue.LevelLimits, Binding: true})
	require.Equal(t, code.OK, m.Do(group).Code)
	require.Equal(t, code.OK, m.Do(publish).Code)
	put(m, t0, urgent(2, t0+1000))

	to, newer := queuetest.New(t), 0
	for _, c := range imports(t, m, 1, 1) {
		if c.Import.Level() == queue.LevelLimits {
			newer++
			to.Do(&queue.Retention{Stamp: t0, FormatLevel: queue.LevelLimits, Binding: true})
		}
		require.Equal(t, code.OK, to.Do(c).Code)
	}
	require.Equal(t, 7, newer, "two messages, their bits, the delayed entry, the group and the meta record")
	g, _ := to.GroupByName("g")
	require.Equal(t, limited(), g.Config)
	require.Equal(t, m.Meta().LastOfPriority, to.Meta().LastOfPriority)
	to.RequireSame()
}

func TestKeyOrderStoresNoPriority(t *testing.T) {
	m := shardAt(t, queue.LevelLimits, queue.QueueOptions{Ordering: queue.OrderKey})
	stored, _, err := m.Message(put(m, t0, urgent(9, 0)).Address)
	require.NoError(t, err)
	require.Zero(t, stored.Priority)
	m.RequireSame()
}

func TestReadsByPriority(t *testing.T) {
	m := shardAt(t, queue.LevelLimits, queue.QueueOptions{})
	g := create(t, m, "g", queue.Start{})
	plain := slices.Repeat([]queue.Message{urgent(0, 0)}, 5000)
	put(m, t0, urgent(7, 0), urgent(3, 0), urgent(7, t0+500), urgent(0, t0+400), urgent(7, 0))
	put(m, t0, plain...)
	last := put(m, t0, urgent(7, 0)).Address
	m.Do(&queue.Ack{Stamp: t0, Group: g, Epoch: 1, Ranges: []queue.AddressRange{{First: 5, Last: 5}}})
	move := []queue.DelayedChange{{Address: 3, Expected: t0 + 500, NewVisibleAt: t0 + 600}}
	require.Equal(t, []code.Code{code.OK}, m.Do(&queue.Retention{Stamp: t0, Delayed: move}).Delayed)

	page, next, err := m.Prioritized(g, 7, 0, 10)
	require.NoError(t, err)
	require.Equal(t,
		[]queue.Deliverable{{Address: 1, Size: 1, Priority: 7}, {Address: last, Size: 1, Priority: 7}}, page)
	require.Zero(t, next)

	due, err := m.DueOf(7, queue.DelayedKey{}, t0+599, 10)
	require.NoError(t, err)
	require.Equal(t,
		queue.DuePage{After: queue.DelayedKey{VisibleAt: t0 + 400, Address: 4}, Passed: 1, Next: t0 + 600}, due)
	due, err = m.DueOf(7, due.After, t0+600, 10)
	require.NoError(t, err)
	require.Equal(t, []queue.Address{3}, due.Addresses, "a reschedule keeps the priority")

	page, err = m.Listed(g, []queue.Address{last + 1, 5, 2, 1, 2})
	require.NoError(t, err)
	require.Equal(t, []queue.Deliverable{{Address: 1, Size: 1, Priority: 7}, {Address: 2, Size: 1, Priority: 3}}, page)

	count, err := m.Count(g, t0, &queue.HomeView{LookAhead: 10})
	require.NoError(t, err)
	require.Equal(t, [10]uint64{3: 1, 7: 3}, count.ByPriority)
	m.RequireSame()
}

func TestBitsGoWithTheirBucket(t *testing.T) {
	m := shardAt(t, queue.LevelLimits, queue.QueueOptions{})
	_, before := statePairs(t, m)
	for range 3 {
		put(m, t0, slices.Repeat([]queue.Message{urgent(1, 0), urgent(9, 0), urgent(5, t0+9)}, 1000)...)
	}
	m.Do(&queue.Retention{Stamp: t0, PurgeTo: m.Meta().Last})
	_, after := statePairs(t, m)
	require.Len(t, after, len(before))
	put(m, t0, urgent(9, 0))
	m.RequireSame()
}
