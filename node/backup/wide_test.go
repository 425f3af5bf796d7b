package backup

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/queue/code"
)

func TestPartitionsOfAWideQueueAreSavedInParallel(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		n, began := newNightly(t, 1, traffic{}), time.Now()
		n.partitions = 64
		n.onStream = func(string, uint32) error {
			<-time.After(time.Second)
			return nil
		}
		dir, _ := n.save("")
		require.Equal(t, 8*time.Second, time.Since(began))
		m, err := Verify(dir, nil)
		require.NoError(t, err)
		require.Len(t, m.Queues[0].Partitions, 64)
		for i, p := range m.Queues[0].Partitions {
			require.Equal(t, m.fileOf(&m.Queues[0], i), p.File)
		}
	})
}

func TestAWideQueueThatIsDeletedDuringTheBackupLeavesNoFile(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		n, dir := newNightly(t, 1, traffic{}), t.TempDir()
		n.partitions = 64
		n.onStream = func(name string, partition uint32) error {
			if name != "orders" || partition != 3 {
				return nil
			}
			<-time.After(time.Second) // Later partitions are written meanwhile.
			return code.New(code.UnknownQueue, "no queue")
		}
		m, err := n.on("").SaveAll(t.Context(), dir, nil)
		require.NoError(t, err)
		require.Len(t, m.Queues, 1)
		n.requireWhole(dir)
	})
}
