package node

import (
	"slices"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
)

func testExplainOptions(f *adminFleet) {
	oneKey := queue.Publish{Messages: slices.Repeat([]queue.Message{{Key: []byte("a")}}, 10)}
	f.create("batches", queue.QueueOptions{Ordering: queue.OrderKey})
	f.group("batches", "g", queue.GroupConfig{KeyBatches: true, DeadAtReceive: true, MaxAttempts: 1})
	f.send("batches", oneKey)
	ds := f.receive("batches", "g", "c", 2)
	f.settle(api.SettleNack, "batches", "g", "broken", ds[0])
	require.Contains(f.t, f.explain("batches", "g", 1, "").Text, "becomes a dead letter when a receive")
	require.Equal(f.t, "leased", f.explain("batches", "g", 2, "").Verdict)
	require.Contains(f.t, f.explain("batches", "g", 3, "").Text, "in the same receive")

	f.create("fair", queue.QueueOptions{})
	f.group("fair", "g", queue.GroupConfig{Fair: true})
	f.send("fair", oneKey)
	f.receive("fair", "g", "c", 5)
	require.Contains(f.t, f.explain("fair", "g", 10, "").Text, "its key is noisy")
	require.Contains(f.t, f.explain("fair", "g", 0, "").Text, "1 noisy")
}
