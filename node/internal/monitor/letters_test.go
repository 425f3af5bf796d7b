package monitor

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

func TestLetterLinks(t *testing.T) {
	forwards := forwarding{{Tenant: "acme", Name: "mail"}: {"dlq", "empty", "dlq"}}
	for _, name := range []string{"f", "e", "d", "c", "b", "a"} {
		forwards[catalog.QueueKey{Tenant: "many", Name: name}] = []string{"dlq"}
	}
	links := linkLetters(forwards, func(q catalog.QueueKey) bool { return q.Name == "dlq" })
	of := func(tenant, name string, sc scope) *tierqv1.QueueStats {
		return links.annotate(&tierqv1.QueueStats{Tenant: tenant, Name: name}, sc)
	}
	require.Equal(t, []string{"dlq"}, of("acme", "mail", scope{}).DeadLetterQueues)
	require.Equal(t, []string{"mail"}, of("acme", "dlq", scope{}).DeadLetterSources)
	require.Equal(t, []string{"a", "b", "c", "d", "e"}, of("many", "dlq", scope{}).DeadLetterSources)
	require.Empty(t, of("acme", "empty", scope{}).DeadLetterSources)
	require.Empty(t, of("acme", "mail", scope{grants: "consume:mail"}).DeadLetterQueues)
	require.Equal(t, []string{"f"}, of("many", "dlq", scope{grants: "consume:f"}).DeadLetterSources)

	var queues []*queueFigures
	for i, name := range []string{"dlq", "idle", "mail"} {
		queues = append(queues, &queueFigures{
			tenant: "acme", path: "acme/" + name, queue: &tierqv1.Queue{Id: uint64(i), Name: name},
			stats: &tierqv1.QueueStats{Concerns: []string{concernNoConsumer}},
		})
	}
	for view, want := range map[tierqv1.QueueView][]uint64{
		tierqv1.QueueView_QUEUE_VIEW_NO_CONSUMER: {1, 2}, tierqv1.QueueView_QUEUE_VIEW_FAILING: {2},
	} {
		r := &tierqv1.ListQueueStatsRequest{View: view}
		out, page := list(slices.Values(queues), links, scope{tenant: "acme"}, r)
		var ids []uint64
		for _, q := range page {
			ids = append(ids, q.id)
		}
		require.Equal(t, want, ids, view)
		require.EqualValues(t, 3, out.WithoutLoad)
	}
}
