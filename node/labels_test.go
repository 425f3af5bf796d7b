package node

import (
	"net/http"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/code"
)

func TestLabels(t *testing.T) { fleettest.Run(t, testLabels) }

func testLabels(t *testing.T) {
	d, ctx := devFleet(t)
	n := d.Nodes[0]
	queues := tierqv1connect.NewQueueServiceClient(http.DefaultClient, "http://"+n.APIAddr().String())
	create := func(name string, labels map[string]string) (*tierqv1.Queue, error) {
		request := &tierqv1.CreateQueueRequest{Name: name, Labels: labels, Partitions: 2}
		resp, err := queues.CreateQueue(ctx, connect.NewRequest(request))
		if err != nil {
			return nil, err
		}
		return resp.Msg.GetQueue(), nil
	}
	first := map[string]string{strings.Repeat("k", catalog.MaxLabelKeyBytes): strings.Repeat("v", 8<<10), "é": ""}
	for _, labels := range []map[string]string{first, {"other": "1"}, nil} {
		q, err := create("q", labels)
		require.NoError(t, err)
		require.Equal(t, first, q.GetLabels(), "a queue that exists keeps its labels")
		require.EqualValues(t, 1, q.GetLabelsVersion())
	}
	_, err := create("bad", map[string]string{"": "v"})
	require.ErrorContains(t, err, "labels: key")

	q, _ := n.member.View().Queue("", "q")
	next := map[string]string{"a": "b"}
	require.NoError(t, d.Nodes[1].member.SetLabels(ctx, q.ID, 1, next))
	seen, _ := d.Nodes[1].member.View().QueueByID(q.ID)
	require.Equal(t, next, seen.Labels)
	require.True(t, code.Is(n.member.SetLabels(ctx, q.ID, 1, first), code.MutationFenced))
	require.True(t, code.Is(n.member.SetLabels(ctx, q.ID+1, 0, first), code.UnknownQueue))

	described, err := queues.DescribeQueue(ctx, connect.NewRequest(&tierqv1.DescribeQueueRequest{Name: "q"}))
	require.NoError(t, err)
	require.Equal(t, next, described.Msg.GetQueue().GetLabels())
	listed, err := queues.ListQueues(ctx, connect.NewRequest(&tierqv1.ListQueuesRequest{}))
	require.NoError(t, err)
	require.Len(t, listed.Msg.GetQueues(), 1)
	require.Equal(t, next, listed.Msg.GetQueues()[0].GetLabels())
}

func TestAHostWithoutTheCatalogFetchesOnlyANewerView(t *testing.T) {
	fleettest.Run(t, testAHostWithoutTheCatalogFetchesOnlyANewerView)
}

func testAHostWithoutTheCatalogFetchesOnlyANewerView(t *testing.T) {
	d, ctx := devFleet(t)
	witness := d.Nodes[2].raft
	for _, name := range []string{"a", "b"} {
		require.NoError(t, d.Nodes[0].PutTenant(ctx, api.TenantInfo{Name: name}))
		v, err := witness.ReadCatalog(ctx)
		require.NoError(t, err)
		_, known := v.Tenant(name)
		require.True(t, known)
	}
	fleettest.Await(t, func() bool {
		have := witness.Catalog()
		read, err := witness.ReadCatalog(ctx)
		return err == nil && read == have
	})
}
