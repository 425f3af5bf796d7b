package queue_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/queuetest"
)

// The model's rules for returned letters.

func naiveID(p *queue.Publish, m *queue.Message) string {
	if p.Only != "" {
		return "returned " + string(m.DedupID)
	}
	return string(m.DedupID)
}

func (n *naive) window(p *queue.Publish) queue.Stamp {
	if p.Only != "" {
		return queue.Stamp(max(queue.Day, n.options.DedupMs))
	}
	return queue.Stamp(n.options.DedupMs)
}

func (n *naive) lacksGroup(p *queue.Publish) bool {
	for _, g := range n.groups {
		if g.info.Name == p.Only {
			return false
		}
	}
	return p.Only != ""
}

func (n *naive) remove(a queue.Address) queue.AckState {
	if n.messages[a] == nil {
		return queue.AckAlready
	}
	for _, g := range n.groups {
		if !g.finished(a) {
			g.finish(a, purged)
		}
	}
	delete(n.messages, a)
	n.counters.Purged++
	return queue.AckDone
}

func returnTo(m *queuetest.Machine, at queue.Stamp, id queue.GroupID, letters ...queue.Message) queue.Result {
	g, _ := m.Group(id)
	return m.Do(&queue.Enqueue{Stamp: at, Publishes: []queue.Publish{{Only: g.Name, Messages: letters}}})
}

func TestAReturnedLetterPassesTheFilterOfItsGroupAlone(t *testing.T) {
	m := shardAt(t, queue.LevelLimits, queue.QueueOptions{})
	origin, plain := subscribe(t, m, t0, ofType("a")), subscribe(t, m, t0, "")
	matching := subscribe(t, m, t0, ofType("b"))
	returnTo(m, afterSetUp, origin, typed("bb")...)
	put(m, afterSetUp, typed("b")...)
	for range 2 { // before and after the sift
		require.Equal(t, []queue.Address{1, 2}, waiting(t, m, origin))
		require.Equal(t, []queue.Address{3}, waiting(t, m, plain))
		require.Equal(t, []queue.Address{3}, waiting(t, m, matching))
		filtered, err := m.Filtered(origin, 1)
		require.NoError(t, err)
		require.False(t, filtered)
		settle(t, m, afterSetUp)
	}
	require.Equal(t, queue.GroupCounters{Assigned: 3, Unfinished: 1, Skipped: 2}, countersOf(m, plain))
	require.Zero(t, m.Meta().Unmatched)
	m.RequireSame()
}

func TestAReturnedLetterIsKnownForADay(t *testing.T) {
	m := shardAt(t, queue.LevelLimits, queue.QueueOptions{DedupMs: 1})
	g, letter := subscribe(t, m, t0, ""), queue.Message{DedupID: []byte("id")}
	put(m, t0, letter)
	stored := func(at queue.Stamp) bool { return !returnTo(m, at, g, letter).Publishes[0].Messages[0].Duplicate }
	require.True(t, stored(t0), "a producer's id is another one")
	require.False(t, stored(t0+queue.Day-1))
	require.True(t, stored(t0+queue.Day))
}

func TestReturnsNeedTheirLevel(t *testing.T) {
	m := shardAt(t, queue.LevelDispatch, queue.QueueOptions{})
	g := subscribe(t, m, t0, "")
	put(m, t0, typed("a")...)
	require.Equal(t, code.InvalidArgument, returnTo(m, t0, g, typed("a")...).Code)
	require.Equal(t, code.InvalidArgument, m.Do(&queue.Retention{Stamp: t0, Remove: []queue.Address{1}}).Code)
	require.Equal(t, []queue.Address{1}, waiting(t, m, g))
}
