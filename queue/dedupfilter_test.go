package queue_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/test/testseed"
)

func dedupID(n int) []byte { return fmt.Append(nil, "id-", n) }

// sendIDs publishes a message for each id, and returns which were duplicates.
func (q *workQueue) sendIDs(ids ...int) (duplicates []bool) {
	var messages []queue.Message
	for _, n := range ids {
		messages = append(messages, queue.Message{DedupID: dedupID(n)})
	}
	r := q.Do(&queue.Enqueue{Stamp: q.now, Publishes: []queue.Publish{{Messages: messages}}})
	for _, m := range r.Publishes[0].Messages {
		duplicates = append(duplicates, m.Duplicate)
	}
	return duplicates
}

func (q *workQueue) sendNewIDs(first, n int) {
	for ; n > 0; first, n = first+100, n-100 {
		ids := make([]int, 100)
		for i := range ids {
			ids[i] = first + i
		}
		require.NotContains(q.t, q.sendIDs(ids...), true)
	}
}

// sparedPercent is how many of 100 new ids need no read of the store.
func (q *workQueue) sparedPercent() (n int) {
	for i := range 100 {
		if q.DedupFilterSpares(dedupID(-1 - i)) {
			n++
		}
	}
	return n
}

// The filter is built, replaced, dropped and short of memory while ids come, come again and run out.
func TestDedupFilterMissesNoDuplicate(t *testing.T) {
	skipIfShort(t)
	const window = 1000
	queue.LowerDedupFilterAfter(t, 8)
	random := rand.New(rand.NewPCG(testseed.Or(t, 1), 0))
	q := newWorkQueue(t, queue.QueueOptions{DedupMs: window})
	ends, spared := map[int]queue.Stamp{}, 0
	for range 3000 {
		free := func() {}
		switch n := random.IntN(500); {
		case n == 0:
			q.now += window
		case n < 3:
			require.NoError(t, q.Reload())
		case n < 100:
			free = queue.UseUpBloomBytes()
		}
		q.now += queue.Stamp(random.IntN(20))
		ids, want := make([]int, 1+random.IntN(12)), []bool(nil)
		for i := range ids {
			ids[i] = random.IntN(2000)
			if want = append(want, ends[ids[i]] > q.now); !want[i] {
				ends[ids[i]] = q.now + window
			}
			if q.DedupFilterSpares(dedupID(ids[i])) {
				spared++
			}
		}
		require.Equal(t, want, q.sendIDs(ids...))
		free()
	}
	require.Greater(t, spared, 5000, "the filter has taken part")
	q.RequireSame()
}

func TestDedupFilterFollowsTheStoredIDs(t *testing.T) {
	skipIfShort(t)
	const ids = 20_000
	queue.LowerDedupFilterAfter(t, 100)
	q := newWorkQueue(t, queue.QueueOptions{DedupMs: 1000})
	q.sendNewIDs(0, ids)
	require.GreaterOrEqual(t, q.sparedPercent(), 90)
	require.LessOrEqual(t, q.DedupFilterBytes(), 6*ids)

	require.NoError(t, q.Reload())
	q.sendNewIDs(ids, 300)
	require.Less(t, q.sparedPercent(), 50, "no command reads all stored ids")
	q.sendNewIDs(2*ids, ids/2)
	require.GreaterOrEqual(t, q.sparedPercent(), 90)

	settle(t, q.Machine, q.now+5000)
	require.Zero(t, q.DedupFilterBytes(), "the ids are forgotten")
}

func TestHalfBuiltDedupFilterIsFreed(t *testing.T) {
	queue.LowerDedupFilterAfter(t, 100)
	q := newWorkQueue(t, queue.QueueOptions{DedupMs: 1000})
	q.sendNewIDs(0, 5000)
	require.NoError(t, q.Reload())
	q.sendNewIDs(5000, 400)
	require.Less(t, q.sparedPercent(), 50)
	require.Positive(t, q.DedupFilterBytes())
	settle(t, q.Machine, q.now+5000)
	require.Zero(t, q.DedupFilterBytes())
}
