package node

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/faultnet"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// sleepAfter is the idle time of sleepy fleets.
const sleepAfter = 4 * time.Second

// restartSleepy restarts all hosts with short timeouts. On a busy machine those would fail a fleet's first calls.
func (f *faultFleet) restartSleepy() {
	before := f.adjust
	f.adjust = func(c *host.Config) {
		before(c)
		c.RTT, c.ElectionTicks, c.HeartbeatTicks, c.Silence = sleepAfter/100, 5, 1, time.Second
	}
	for i := range f.nodes {
		f.stop(i)
	}
	for i := range f.nodes {
		f.start(i)
	}
	f.awaitHealthy()
}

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

// TestSleepingPartition runs its fleets side by side, whatever -parallel says: they spend their time idle.
func TestSleepingPartition(t *testing.T) {
	t.Parallel()
	var fleets sync.WaitGroup
	defer fleets.Wait()
	run := func(name string, l layoutOf, test func(*testing.T, comparedFleet)) {
		fleets.Go(func() {
			t.Run(name, func(t *testing.T) {
				f := comparedFleet{openFaultFleet(t, l, 4*time.Minute)}
				f.atSomeHost("group g", func(ctx context.Context, n *Node) error {
					_, err := n.CreateGroup(ctx, api.CreateGroup{Queue: "q", Name: "g", OperationID: 1})
					return err
				})
				f.restartSleepy()
				test(t, f)
			})
		})
	}
	run("delay and lease", layoutOf{full: 2, witnesses: 1, tls: true}, delayAndLeaseEndAsleep)
	run("time to live", layoutOf{full: 3}, messageExpiresAsleep)
	run("waiting consumer", layoutOf{full: 3}, consumerWaitsAsleep)
}

// dueAsleep is a time that ends when the partition sleeps.
const dueAsleep = sleepAfter * 3 / 2

func delayAndLeaseEndAsleep(t *testing.T, f comparedFleet) {
	f.publishBatch(1, []queue.Message{{Body: []byte("late"), VisibleAt: stampIn(dueAsleep)}})
	f.sleeps()
	require.Equal(t, "late", f.awaitMessage(dueAsleep+time.Second)) // The lease is recorded after a second.
	require.Equal(t, "late", f.awaitMessage(time.Hour))
}

func messageExpiresAsleep(_ *testing.T, f comparedFleet) {
	f.publishBatch(1, []queue.Message{{Body: []byte("brief"), ExpiresAt: stampIn(dueAsleep)}})
	f.sleeps()
	f.eventually("the message has expired", func() bool { return f.stateOn(f.nodes[0]).Meta().Counters.Expired == 1 })
}

func consumerWaitsAsleep(t *testing.T, f comparedFleet) {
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
	f := openCatchUpFleet(t, 3, nil)
	f.restartSleepy()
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
