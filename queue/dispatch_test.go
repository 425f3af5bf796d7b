package queue_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/queuetest"
)

func withHeader(size int) queue.Message {
	return queue.Message{Body: []byte("b"), Headers: []queue.Header{{Name: "h", Value: make([]byte, size-1)}}}
}

// TestImportNamesTheLevelOfDispatch: no chunk that an older replica cannot take comes before the raise.
func TestImportNamesTheLevelOfDispatch(t *testing.T) {
	m := shardAt(t, queue.LevelDispatch, queue.QueueOptions{})
	create(t, m, "plain", queue.Start{})
	fair := config("")
	fair.Fair = true
	made := m.Do(&queue.Group{Stamp: t0, Op: queue.GroupCreate, OperationID: 77, Name: "fair", Config: fair,
		FirstHome: 1})
	require.Equal(t, code.OK, made.Code)
	put(m, t0, withHeader(queue.MaxHeaderBytes))
	large := put(m, t0, withHeader(queue.MaxLargeHeaderBytes))
	require.Equal(t, code.OK, large.Code)

	to, newer := queuetest.New(t), 0
	for _, c := range imports(t, m, 1, 1) {
		if c.Import.Level() == queue.LevelDispatch {
			newer++
			to.Do(&queue.Retention{Stamp: t0, FormatLevel: queue.LevelDispatch, Binding: true})
		}
		require.Equal(t, code.OK, to.Do(c).Code)
	}
	require.Equal(t, 3, newer, "the large message, the fair group and the meta record")
	g, _ := to.GroupByName("fair")
	require.Equal(t, fair, g.Config)
	to.RequireSame()
}

func TestOptionsOfDispatchFitTheOrder(t *testing.T) {
	batches := queue.GroupConfig{KeyBatches: true, UnlimitedAttempts: true, DeadAtReceive: true}
	require.NoError(t, batches.ValidateOrdering(queue.OrderKey))
	require.ErrorContains(t, batches.ValidateOrdering(queue.OrderNone), "KeyBatches needs a queue with key order")
	fair := queue.GroupConfig{Fair: true}
	require.NoError(t, fair.ValidateOrdering(queue.OrderNone))
	require.ErrorContains(t, fair.ValidateOrdering(queue.OrderKey), "Fair needs a queue without key order")
}
