package partition

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/queue"
)

func TestDelayedMessagesOfSQSFollowTheLabel(t *testing.T) {
	fifo := queue.QueueOptions{Ordering: queue.OrderKey}
	inHouse(t, queue.LevelDispatch, fifo, func(t *testing.T, h house) {
		sent, mark := h.raft.Stamp(), []queue.Header{{Name: queue.SQSHeader}}
		run := func(seconds string, d time.Duration) {
			q := catalog.Queue{Options: fifo, LabelsVersion: 1, Labels: map[string]string{sqsDelayLabel: seconds}}
			for end := time.Now().Add(d); time.Now().Before(end); <-time.After(housekeepTick) {
				h.moveDelayed(t.Context(), q)
			}
		}
		dueBy := func(at queue.Stamp) int {
			keys, err := h.m.Due(queue.DelayedKey{}, at, 1<<20)
			require.NoError(t, err)
			return len(keys)
		}
		h.send(1, queue.Message{VisibleAt: sent + 500_000}) // of a native client
		h.send(2500, queue.Message{VisibleAt: sent + 300_000, Headers: mark})
		h.send(4, queue.Message{VisibleAt: sent + 300_000, Headers: mark, Body: make([]byte, 600<<10)})
		applied := h.m.Meta().Applied
		run("300", 25*time.Second)
		require.Equal(t, applied, h.m.Meta().Applied)
		require.False(t, h.sqsDelay.open())

		run("900", 25*time.Second)
		require.Equal(t, []int{1, 2505}, []int{dueBy(sent + 899_000), dueBy(sent + 900_000)})

		run("0", 5*time.Second)
		require.Equal(t, 2504, dueBy(h.raft.Stamp()))
		h.send(1, queue.Message{VisibleAt: h.raft.Stamp() + 900_000, Headers: mark}) // by a host that lags
		run("0", 20*time.Second)
		require.Equal(t, 2505, dueBy(h.raft.Stamp()))
	})
}
