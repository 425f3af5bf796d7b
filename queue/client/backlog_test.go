package client

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestBacklogIsBounded: a backlog in which messages always wait keeps their order, and takes no more room than they need.
func TestBacklogIsBounded(t *testing.T) {
	b := newBacklog()
	var waiting []*job
	for range 10 {
		j := &job{}
		b.push(j)
		waiting = append(waiting, j)
	}
	for range 100_000 {
		require.Same(t, waiting[0], b.pop())
		j := &job{}
		waiting = append(waiting[1:], j)
		require.False(t, b.push(j))
	}
	require.Less(t, cap(b.jobs), 100)
	require.Equal(t, waiting, b.rest())
}

func keyed(key string, address uint64, came int64) *job {
	return &job{Delivery: &Delivery{Address: address}, ordered: true, key: orderKey{key: key}, came: time.Unix(came, 0)}
}

func TestBacklogGivesAKeyOneTurn(t *testing.T) {
	b := newBacklog()
	a1, a2, a3, b1 := keyed("a", 1, 0), keyed("a", 2, 0), keyed("a", 3, 0), keyed("b", 4, 0)
	for _, j := range []*job{a1, a2, a3, b1} {
		b.push(j)
	}
	require.Same(t, a1, b.pop())
	require.Same(t, b1, b.pop())
	require.Empty(t, b.pass(a1, true, time.Time{}))
	require.Same(t, a2, b.pop())
	require.Equal(t, []*job{a3}, b.pass(a2, false, time.Time{}), "a3 must not pass a2")

	again := keyed("b", 4, 0) // from a new home, while b1 runs
	b.push(again)
	require.Empty(t, b.jobs[b.head:])
	require.Empty(t, b.pass(b1, false, time.Time{}))
	require.Same(t, again, b.pop())
	b.pass(again, true, time.Time{})
	require.Empty(t, b.turns.taken)
	require.Empty(t, b.turns.lines)
}

func TestBacklogGivesUpAKeysLaterMessagesTogether(t *testing.T) {
	b := newBacklog()
	running, a2, a3 := keyed("a", 1, 0), keyed("a", 2, 1), keyed("a", 3, 9)
	b1, b2, c1 := keyed("b", 4, 2), keyed("b", 5, 9), keyed("c", 6, 9)
	for _, j := range []*job{running, a2, a3, b1, b2, c1} {
		b.push(j)
	}
	require.Same(t, running, b.pop())
	oldest, _ := b.oldest()
	require.Equal(t, a2.came, oldest)
	require.ElementsMatch(t, []*job{a2, a3, b1, b2}, b.takeUntil(b1.came))
	require.Equal(t, []*job{c1}, b.rest())
	require.Len(t, b.turns.taken, 1, "only the key that runs")
}
