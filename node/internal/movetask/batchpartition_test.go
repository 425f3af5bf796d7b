package movetask

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

func TestAMovedRunGoesToThePartitionOfItsSchedule(t *testing.T) {
	to, m := catalog.Queue{Shards: make([]uint64, 64)}, queue.Message{Key: []byte("s"), DedupID: []byte("d")}
	require.NotZero(t, partitionOfMoved(&m, to))
	m.Headers = []queue.Header{{Name: tierqv1.ScheduleHeader, Value: m.Key}}
	require.Zero(t, partitionOfMoved(new(moved(m, to)), to))
	to.Options.Ordering = queue.OrderKey
	require.Equal(t, tierqv1.PartitionOfKey(m.Key, 64), partitionOfMoved(&m, to))
}
