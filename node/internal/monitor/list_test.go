package monitor

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

func TestList(t *testing.T) {
	type load = tierqv1.QueueLoad
	var queues []*queueFigures
	for _, s := range []*tierqv1.QueueStats{
		{Tenant: "acme", Name: "Mail-out", State: oneDisk, DataCopies: 1, Load: &load{Waiting: 5, Delayed: 2}},
		{Tenant: "acme", Name: "orders", State: stopped, Concerns: []string{"stopped"}},
		{Tenant: "default", Name: "dead-mail", State: healthy, Concerns: []string{"dead"},
			Load: &load{Waiting: 9, Dead: 3}},
		{Tenant: "default", Name: "jobs", State: healthy, Load: &load{Waiting: 5, Consumers: new(uint32(0))}},
	} {
		path := strings.ToLower(s.Tenant + "/" + s.Name)
		queues = append(queues, &queueFigures{tenant: s.Tenant, stats: s, path: path})
	}
	type request = tierqv1.ListQueueStatsRequest
	all, acme := scope{operator: true}, scope{tenant: "acme"}
	for i, q := range queues {
		q.queue = &tierqv1.Queue{Id: uint64(i)}
	}
	for _, c := range []struct {
		scope   scope
		request *request
		want    string
	}{
		{all, &request{}, "orders dead-mail Mail-out jobs"},
		{all, &request{Offset: 1, Limit: 2}, "dead-mail Mail-out"},
		{all, &request{Sort: "name", Descending: true}, "jobs dead-mail orders Mail-out"},
		{all, &request{Sort: "state", Descending: true}, "orders Mail-out dead-mail jobs"},
		{all, &request{Sort: "waiting"}, "Mail-out jobs dead-mail orders"},
		{all, &request{Sort: "waiting", Descending: true}, "dead-mail Mail-out jobs orders"},
		{all, &request{Sort: "consumers"}, "jobs Mail-out orders dead-mail"},
		{all, &request{Search: " MAIL  acm"}, "Mail-out"},
		{all, &request{Search: "def"}, ""},
		{all, &request{Search: "default/j"}, "jobs"},
		{all, &request{View: tierqv1.QueueView_QUEUE_VIEW_ONE_DISK}, "Mail-out"},
		{acme, &request{}, "orders Mail-out"},
		{acme, &request{Search: "acme"}, ""},
		{scope{tenant: "acme", tenantID: 9}, &request{}, ""},
	} {
		require.NoError(t, checkList(c.request))
		_, page := list(slices.Values(queues), letterLinks{}, c.scope, c.request)
		var names []string
		for _, q := range page {
			names = append(names, queues[q.id].stats.Name)
		}
		require.Equal(t, c.want, strings.Join(names, " "), "%v of %v", c.request, c.scope)
	}

	out, _ := list(slices.Values(queues), letterLinks{}, all,
		&request{Search: "mail", View: tierqv1.QueueView_QUEUE_VIEW_DEAD})
	require.Equal(t, []uint32{2, 1, 1, 1, 1, 0, 0, 1, 0}, out.ViewCounts)
	require.Equal(t, [3]uint64{1, 3, 0}, [3]uint64{uint64(out.Matched), out.Dead, out.Delayed})
	require.Len(t, views, len(tierqv1.QueueView_name))
}
