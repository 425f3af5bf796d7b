package node

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// TestWhyAHomeCloses: each reason has its own answer, and a stream that was between two receives when its queue was
// deleted gets nothing of the next queue of that name.
func TestWhyAHomeCloses(t *testing.T) { fleettest.Run(t, testWhyAHomeCloses) }

func testWhyAHomeCloses(t *testing.T) {
	d, ctx := devFleet(t)
	ctx = inTenant(t, ctx, d.Nodes)
	f := &adminFleet{t: t, d: d, ctx: ctx}
	create := func() (shard uint64) {
		f.create("q", queue.QueueOptions{})
		q := must(f, func(n *Node) (api.QueueInfo, error) { return n.LocateQueue(ctx, "q") })
		for _, n := range d.Nodes {
			fleettest.Await(t, func() bool {
				_, ok := n.member.View().Placement(q.Partitions[0].Shard)
				return ok
			})
		}
		return q.Partitions[0].Shard
	}
	stream := api.Receive{Queue: "q", Group: api.DefaultGroup, QueueID: new(atomic.Uint64)}
	receive := func(n *Node) ([]api.Delivery, error) {
		ds, _, err := n.Receive(ctx, stream)
		return ds, err
	}
	first := create()
	must(f, receive)
	must(f, func(n *Node) (bool, error) { return true, n.DeleteQueue(ctx, "q") })
	second := create()
	f.bodies("q", 1)
	_, err := try(f, receive)
	f.refused(code.UnknownQueue, err)

	f.refused(code.UnknownQueue, d.Nodes[0].member.WhyClosed(first))
	f.refused(code.Unavailable, d.Nodes[0].member.WhyClosed(second))
	f.refused(code.NotReplica, d.Nodes[2].member.WhyClosed(second))
	require.NoError(t, d.Nodes[0].stop())
	f.refused(code.ShuttingDown, d.Nodes[0].member.WhyClosed(second))
}
