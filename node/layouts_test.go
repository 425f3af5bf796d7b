package node

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/faultnet"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/testtier"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// changeLayout gives all queues a layout, and waits until they have it.
func (f *faultFleet) changeLayout(replicas, witnesses uint32) {
	f.Helper()
	f.atSomeHost("a change of layout", func(ctx context.Context, n *Node) error {
		_, err := n.member.ChangeLayout(ctx, "", &tierqv1.LayoutChange{Replicas: replicas, Witnesses: witnesses})
		return err
	})
	want := catalog.Layout{Replicas: replicas, Witnesses: witnesses}
	f.eventually("the layout "+want.String(), func() bool {
		return !slices.ContainsFunc(f.full(), func(n *Node) bool {
			l, _ := n.raft.Catalog().NewLayout()
			return l != want || n.raft.Catalog().CountNeeding(catalog.NeedLayout) > 0
		})
	})
}

// repairOf returns the state of a host's repair as another host sees it; "" if there is none.
func repairOf(n *Node, hostID uint64) string {
	for _, r := range n.raft.Repairs(n.raft.Catalog(), n.raft.Planned()) {
		if r.HostID == hostID {
			return r.State
		}
	}
	return ""
}

// replicasEver counts the replicas that the shards of all queues have had.
func replicasEver(n *Node) (count int) {
	for p := range n.raft.Catalog().PlacementsFrom(catalog.FirstQueueShard) {
		count += len(p.Replicas)
	}
	return count
}

func repairsSoon(c *Config) { c.RepairAfter = host.LeastRepairAfter }

// A shard of full replicas takes two copies for granted. Its running replicas must count them once it has a witness.
func TestLateWitnessCountsCopies(t *testing.T) { fleettest.Run(t, testLateWitnessCountsCopies) }

func testLateWitnessCountsCopies(t *testing.T) {
	f := openFaultFleet(t, layoutOf{full: 3, witnesses: 1}, 3*time.Minute)
	f.changeLayout(3, 0)
	f.send("q", 1, queue.Message{})
	f.changeLayout(2, 1)
	seq := queue.Seq(1)
	copies := func(n *Node) uint32 {
		seq++
		reply, _ := n.Publish(f.ctx, api.Publish{Queue: "q", Publish: queue.Publish{
			Producer: queue.Producer{Kind: queue.ProducerClient, ID: 77}, Low: seq,
			Messages: []queue.Message{{Seq: seq, Body: []byte("m")}},
		}})
		return reply.DataCopies
	}
	f.eventually("two copies", func() bool { return copies(f.awaitLeader(nil)) == 2 })

	leader := f.awaitLeader(nil)
	for _, r := range leader.member.FullReplicas(f.shard) {
		if r.Host != leader.id {
			f.stop(f.indexOf(r.Host))
		}
	}
	f.eventually("a publish beside the witness", func() bool {
		n := copies(f.awaitLeader(nil))
		require.Less(t, n, uint32(2), "only one disk has the message")
		return n == 1
	})
}

// A cut that splits the fleet moves nothing, however long it lasts. A host that is cut off alone is repaired once.
func TestRepairAndASplitFleet(t *testing.T) { fleettest.Run(t, testRepairAndASplitFleet) }

func testRepairAndASplitFleet(t *testing.T) {
	spare := layoutOf{full: 4, witnesses: 2, config: repairsSoon}
	f := openFaultFleet(t, spare, 2*time.Minute)
	f.createGroup("q")
	f.send("q", 1, queue.Message{})
	first, before := f.nodes[0], replicasEver(f.nodes[0])
	p := first.member.Placement(f.shard)
	elsewhere := func(r catalog.Replica) bool { return r.HostID != first.id }
	cutOff := p.Replicas[slices.IndexFunc(p.Replicas, elsewhere)].HostID
	split := func(side ...uint64) {
		f.net.Change(func(set func(from, to uint64, r faultnet.Rule)) {
			for _, id := range side {
				for _, other := range f.others(id) {
					if !slices.Contains(side, other) {
						set(id, other, faultnet.Rule{Cut: true})
						set(other, id, faultnet.Rule{Cut: true})
					}
				}
			}
		})
	}
	heal := func() {
		f.net.Heal()
		f.eventually("all hosts hear each other", func() bool {
			return !slices.ContainsFunc(f.running(), func(n *Node) bool { return len(n.raft.DownHosts()) > 0 })
		})
	}
	other := f.createQueue("other", queue.QueueOptions{Partitions: 4})
	before += 3 * len(other.Partitions)

	side := []uint64{4, 6} // Neither votes in the catalog, so the other side could act.
	split(side...)
	f.eventually("the repair is overdue", func() bool { return repairOf(first, 4) == "blocked" })
	f.send("q", 2, queue.Message{})
	heal()
	require.Equal(t, before, replicasEver(first))

	held := first.raft.Catalog().Load()[cutOff]
	if own := first.member.Placement(catalog.ShardID); slices.ContainsFunc(own.Seats(),
		func(r catalog.Replica) bool { return r.HostID == cutOff }) {
		held--
	}
	split(cutOff)
	f.eventually("the host is repaired", func() bool { return repairOf(first, cutOff) == "done" })
	f.send("q", 3, queue.Message{})
	heal()
	f.eventually("the host has dropped its replicas", func() bool { return first.raft.Catalog().Left(cutOff) == 0 })
	require.Equal(t, before+held, replicasEver(first))
	for _, want := range []string{"message 1", "message 2", "message 3"} {
		require.Equal(t, want, f.take("q"))
	}
}

// Cold partitions, and those that were never used, change their layout and are repaired.
func TestColdLayoutsAndRepair(t *testing.T) {
	testtier.Integration(t, "a second or more of CPU")
	fleettest.Run(t, testColdLayoutsAndRepair)
}

func testColdLayoutsAndRepair(t *testing.T) {
	f := openColdFleet(t, layoutOf{full: 5, witnesses: 1, config: repairsSoon})
	f.send("q", 1, queue.Message{})
	f.changeLayout(5, 0)
	f.createQueue("unused", queue.QueueOptions{})
	f.cools()
	f.changeLayout(2, 1)
	f.createQueue("unused-pair", queue.QueueOptions{})
	f.changeLayout(3, 0)
	info := f.createQueue("unused-three", queue.QueueOptions{})
	f.cools()

	dead := info.Partitions[0].Replicas[0].Host
	f.stop(f.indexOf(dead))
	f.eventually("the host is repaired", func() bool { return repairOf(f.full()[0], dead) == "done" })
	f.cools()
	require.Equal(t, "message 1", f.take("q"))
	for _, name := range []string{"unused", "unused-pair", "unused-three"} {
		f.createGroup(name)
		f.send(name, 1, queue.Message{})
		require.Equal(t, "message 1", f.take(name))
	}
}
