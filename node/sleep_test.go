package node

import (
	"context"
	"slices"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/faultnet"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// sleepAfter is the idle time after which a shard sleeps.
const sleepAfter = 10 * time.Second

// sleeps waits until the partition sleeps on all hosts that run.
func (f *faultFleet) sleeps() {
	f.Helper()
	f.eventually("the partition sleeps", func() bool {
		return !slices.ContainsFunc(f.running(), func(n *Node) bool { return !n.raft.Asleep(f.shard) })
	})
}

// awaitMessage waits at the home of group g for a message, and leases it.
func (f *faultFleet) awaitMessage(lease time.Duration) (body string) {
	f.eventually("a delivery", func() bool {
		for _, n := range f.full() {
			r := api.Receive{Queue: "q", Group: "g", Max: 1, Wait: 20 * time.Second, Lease: &lease}
			if ds, _, _ := n.Receive(f.ctx, r); len(ds) > 0 {
				body = string(ds[0].Message.Body)
				return true
			}
		}
		return false
	})
	return body
}

func stampIn(d time.Duration) queue.Stamp { return queue.Stamp(time.Now().Add(d).UnixMilli()) }

func TestSleepingPartition(t *testing.T) {
	run := func(name string, l layoutOf, test func(*testing.T, *faultFleet)) {
		fleettest.Case(t, name, func(t *testing.T) {
			f := openFaultFleet(t, l, 4*time.Minute)
			f.atSomeHost("group g", func(ctx context.Context, n *Node) error {
				_, err := n.CreateGroup(ctx, api.CreateGroup{Queue: "q", Name: "g", OperationID: 1})
				return err
			})
			test(t, f)
		})
	}
	run("delay and lease", layoutOf{full: 2, witnesses: 1, tls: true}, delayAndLeaseEndAsleep)
	run("time to live", layoutOf{full: 3}, messageExpiresAsleep)
	run("waiting consumer", layoutOf{full: 3}, consumerWaitsAsleep)
}

// dueAsleep is a time that ends when the partition sleeps.
const dueAsleep = sleepAfter * 3 / 2

func delayAndLeaseEndAsleep(t *testing.T, f *faultFleet) {
	f.publishBatch(1, []queue.Message{{Body: []byte("late"), VisibleAt: stampIn(dueAsleep)}})
	f.sleeps()
	require.Equal(t, "late", f.awaitMessage(dueAsleep+time.Second)) // The lease is recorded after a second.
	require.Equal(t, "late", f.awaitMessage(time.Hour))
}

func messageExpiresAsleep(_ *testing.T, f *faultFleet) {
	f.publishBatch(1, []queue.Message{{Body: []byte("brief"), ExpiresAt: stampIn(dueAsleep)}})
	f.sleeps()
	f.eventually("the message has expired", func() bool { return f.stateOn(f.nodes[0]).Meta().Counters.Expired == 1 })
}

func consumerWaitsAsleep(t *testing.T, f *faultFleet) {
	f.publishBatch(1, []queue.Message{{Body: []byte("first")}})
	require.Equal(t, "first", f.awaitMessage(time.Hour))

	got := make(chan string, 1)
	go func() {
		defer close(got)
		got <- f.awaitMessage(time.Hour)
	}()
	f.sleeps()
	f.eventually("the metric counts it", func() bool {
		families, _ := f.nodes[0].registry.Gather()
		return slices.ContainsFunc(families, func(m *dto.MetricFamily) bool {
			return m.GetName() == "tierq_replicas_sleeping" && m.Metric[0].Gauge.GetValue() >= 1
		})
	})
	f.publishBatch(2, []queue.Message{{Body: []byte("second")}})
	require.Equal(t, "second", <-got)

	f.sleeps()
	old := f.nodes[f.home(f.nodes[0], "g")-1]
	f.deaf(old.id, faultnet.Rule{Cut: true})
	f.mute(old.id, faultnet.Rule{Cut: true})
	f.eventually("the others show the loss, and choose another home", func() bool {
		leads := f.leader()
		return leads != nil && leads != old && f.home(leads, "g") != old.id && f.level(leads) == partition.QuorumSoft
	})
	f.eventually("a consumer of the old home is told", func() bool {
		_, _, err := old.Receive(f.ctx, api.Receive{Queue: "q", Group: "g", Max: 1, Wait: 100 * time.Millisecond})
		return code.Is(err, code.ReadOnlyDegraded) || code.Is(err, code.NoLeader)
	})
	f.net.Heal()
	f.awaitHealthy()
	f.publishBatch(3, []queue.Message{{Body: []byte("third")}})
	require.Equal(t, "third", f.awaitMessage(time.Hour))
}

func TestSleepingPartitionIsFetchedAndCompared(t *testing.T) {
	fleettest.Run(t, testSleepingPartitionIsFetchedAndCompared)
}

func testSleepingPartitionIsFetchedAndCompared(t *testing.T) {
	f := openCatchUpCase(t, 3, nil)
	id := f.leaveBehind(f.someFollower())
	f.sleeps()
	n := f.bringBack(id)
	f.eventually("the state is fetched and proven", func() bool {
		_, serves := n.member.ServingReader(f.shard)
		return serves && n.raft.CatchUpStats().Fetched > 0 && len(n.catchUps()) == 0
	})
	f.sleeps()
	f.requireEqual()
}
