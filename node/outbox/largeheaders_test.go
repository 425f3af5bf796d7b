package outbox

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

func (w *world) raise(shard uint64) {
	w.do(shard, &queue.Retention{Stamp: w.now, FormatLevel: queue.LevelDispatch, Binding: true})
}

// TestLargeHeadersWaitForTheUpgrade: the headers of a copy can take a letter of any level above 64 KiB.
func TestLargeHeadersWaitForTheUpgrade(t *testing.T) {
	w := newWorld(t, deadLetterQueue("dead"))
	w.shard("dead", 20)
	w.older.Store(2)
	b := w.open(1)
	w.dieOf(&queue.Enqueue{Stamp: w.now, Publishes: []queue.Publish{{Messages: []queue.Message{
		{Body: []byte("large"), Headers: []queue.Header{{Name: "h", Value: make([]byte, queue.MaxHeaderBytes-1)}}},
	}}}})
	w.paused()
	p, _ := b.Parked(1)
	require.Equal(t, code.LimitReached, code.Of(p.Err).Code)
	require.ErrorContains(t, p.Err, "finish the upgrade")
	list, err := w.st[sourceShard].Exports(1, 0, 1, 1, false)
	require.NoError(t, err)
	require.Equal(t, queue.ExportPending, list[0].ExportState, "the letter can be redriven or purged")

	w.raise(20)
	w.older.Store(0)
	b.Nudge()
	w.done()
	require.Equal(t, []string{"large"}, w.bodies(20))
	w.same()
}
