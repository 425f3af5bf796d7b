package node

import (
	"context"
	"errors"
	"io"
	"math"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/backup"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

func openVerdictFleet(t *testing.T) (f *faultFleet, leader, follower *Node) {
	f = openFaultFleet(t, layoutOf{full: 2, witnesses: 1}, 3*time.Minute)
	for _, n := range f.full() {
		n.audit.Close() // a round would find the replicas equal, and end the dispute
	}
	f.awaitHealthy()
	leader = f.awaitLeader(nil)
	f.group("g", leader)
	return f, leader, f.nodes[2-leader.id]
}

func (f *faultFleet) replica(n *Node) queue.ReplicaID {
	p, _ := n.member.View().Placement(f.shard)
	r, _ := p.OnHost(n.id)
	return r.ID
}

func (f *faultFleet) quarantine(n *Node, heal bool) {
	require.NoError(f, n.raft.Quarantine(f.shard, f.replica(n), 1, "outvoted", heal))
}

func (f *faultFleet) clientAt(n *Node) *client.Client {
	c, err := client.New(client.Options{Addrs: []string{n.APIAddr().String()}, Tenant: testTenant})
	require.NoError(f, err)
	f.Cleanup(func() { _ = c.Close(f.ctx) })
	return c
}

// shardGauge returns a host's series for the queue; -1 if there is none.
func (f *faultFleet) shardGauge(n *Node, name string) float64 {
	families, err := n.registry.Gather()
	require.NoError(f, err)
	for _, family := range families {
		for _, m := range family.GetMetric() {
			if family.GetName() == name && m.GetLabel()[1].GetValue() == testTenant+"/q" {
				return m.GetGauge().GetValue()
			}
		}
	}
	return -1
}

func (f *faultFleet) awaitGathered(at *Node) {
	f.eventually("one host has lead and home", func() bool { return f.leader() == at && f.home(at, "g") == at.id })
}

// requireRefusals asks a host for each kind of work on the partition.
func (f *faultFleet) requireRefusals(n *Node) {
	errs, ctx := map[string]error{}, f.ctx
	_, errs["publish"] = n.Publish(ctx, api.Publish{Queue: "q", Publish: queue.Publish{Messages: []queue.Message{{}}}})
	_, _, errs["receive"] = n.Receive(ctx, api.Receive{Queue: "q", Group: "g", Max: 1})
	_, errs["settle"] = n.Settle(ctx, api.Settle{Kind: api.SettleAck, Queue: "q", Group: "g"})
	_, errs["claim"] = n.ClaimIdle(ctx, api.ClaimIdle{Queue: "q", Group: "g"})
	_, _, errs["browse"] = n.Browse(ctx, api.Browse{Queue: "q"})
	_, _, errs["lookup"] = n.LookupPublish(ctx, api.LookupPublish{Queue: "q"})
	_, _, errs["dead"] = n.ListDead(ctx, api.Dead{Queue: "q", Group: "g"})
	_, errs["delayed"] = n.ListDelayed(ctx, api.ListDelayed{Queue: "q"})
	_, errs["groups"] = n.ListGroups(ctx, "q", nil)
	_, errs["create"] = n.CreateGroup(ctx, api.CreateGroup{Queue: "q", Name: "h"})
	_, errs["explain"] = n.Explain(ctx, api.Explain{Queue: "q", Group: "g"})
	errs["backup"] = n.SaveShard(ctx, "q", 0, io.Discard)
	for call, err := range errs {
		e, ok := errors.AsType[*code.Error](err)
		require.True(f, ok && e.Code == code.Divergent && e.Effect == code.EffectNone, "%s: %v", call, err)
	}
	require.False(f, n.quotas.HoldsGroup(f.shard, "g"))
	require.EqualValues(f, -1, f.shardGauge(n, "tierq_partition_messages"))
}

// onWrite calls a function at each write.
type onWrite func()

func (w onWrite) Write(b []byte) (int, error) { w(); return len(b), nil }

func TestQuarantinedReplicaServesNothing(t *testing.T) {
	fleettest.Run(t, testQuarantinedReplicaServesNothing)
}

func testQuarantinedReplicaServesNothing(t *testing.T) {
	f, wrong, sound := openVerdictFleet(t)
	c := f.clientAt(wrong)
	var got sync.Map
	ctx, stop := context.WithCancel(f.ctx)
	defer stop()
	consumed := make(chan error, 1)
	go func() {
		consumed <- c.Consume(ctx, "q", "g", func(_ context.Context, d *client.Delivery) error {
			got.Store(string(d.Body), true)
			return nil
		}, client.ConsumeOptions{})
	}()
	pass := func(body string) client.Published {
		out, err := c.Publish(f.ctx, "q", client.Message{Body: []byte(body)})
		require.NoError(t, err)
		f.eventually(body+" arrives", func() bool { _, ok := got.Load(body); return ok })
		return out[0]
	}
	pass("before")

	// The verdict comes during a backup, and while the consumer's stream waits.
	old := wrong.member.Local(f.shard)
	f.eventually("the backup breaks off", func() bool {
		err := wrong.SaveShard(f.ctx, "q", 0, onWrite(func() { f.quarantine(wrong, false) }))
		require.Error(t, err)
		return code.Is(err, code.Divergent)
	})
	f.requireRefusals(wrong)
	_, err := old.CreateGroup(f.ctx, api.CreateGroup{Name: "late"}, 0)
	require.True(t, code.Is(err, code.Divergent), "a call that still has the partition: %v", err)
	require.True(t, code.Is(old.Barrier(f.ctx), code.Divergent))
	_, _, err = old.Browse(f.ctx, api.Browse{Limit: 1, MaxBytes: 1})
	require.True(t, code.Is(err, code.Divergent), "a read: %v", err)
	f.eventually("a stream gets a code that older clients follow", func() bool {
		_, _, err := wrong.Receive(f.ctx, api.Receive{Queue: "q", Group: "g", QueueID: new(atomic.Uint64)})
		return code.Is(err, code.NotOwner) && err.(*code.Error).HomeHost == sound.id
	})

	pass("during")
	f.awaitGathered(sound)
	require.EqualValues(t, 1, pass("after").DataCopies)
	f.eventually("the state is soft", func() bool { return f.level(sound) == partition.QuorumSoft })
	page, err := f.clientAt(wrong).Browse(f.ctx, &tierqv1.BrowseRequest{Queue: "q"})
	require.NoError(t, err, "%v", page)
	require.ErrorContains(t, sound.MoveLeader(f.ctx, f.shard, wrong.id), "quarantined")
	_, err = sound.member.ReplicaOn(f.shard, wrong.id)
	require.ErrorContains(t, err, "quarantined")
	_, err = wrong.Digest(f.ctx, "q", 0)
	require.NoError(t, err)
	f.eventually("both replicas are examined", func() bool {
		found, err := backup.Examine(f.ctx, c, "q", nil)
		return err == nil && len(found) == 2 && found[0].Err == nil && found[1].Err == nil
	})
	saved, err := sound.SnapshotQueue(f.ctx, "q")
	require.NoError(t, err)
	require.Equal(t, []string{sound.cfg.Self().API}, saved.Partitions[0].APIs)
	require.EqualValues(t, 1, f.shardGauge(wrong, "tierq_replica_quarantined"))
	require.EqualValues(t, -1, f.shardGauge(sound, "tierq_replica_quarantined"))

	f.quarantine(wrong, true)
	f.awaitEvent(wrong, "catch-up-switched")
	require.NoError(t, wrong.raft.Proven(f.shard, f.replica(wrong), math.MaxUint64))
	f.eventually("the healed replica serves", func() bool { return f.home(wrong, "g") != 0 })
	f.eventually("two copies", func() bool { return pass("healed").DataCopies == 2 })
	require.EqualValues(t, -1, f.shardGauge(wrong, "tierq_replica_quarantined"))
	stop()
	require.NoError(t, <-consumed)
}

func TestPartitionHaltsWithoutSoundReplica(t *testing.T) {
	fleettest.Run(t, testPartitionHaltsWithoutSoundReplica)
}

func testPartitionHaltsWithoutSoundReplica(t *testing.T) {
	f, wrong, sound := openVerdictFleet(t)
	w := startTraffic(f, "g")
	w.goesOn()
	f.quarantine(sound, false)
	f.quarantine(wrong, false)

	i := int(wrong.id - 1)
	f.eventually("the catalog's copy has the queue", func() bool {
		b, _ := os.ReadFile(filepath.Join(wrong.cfg.Data, "catalog.copy"))
		v, err := catalog.DecodeView(b)
		return err == nil && len(v.Queues(testTenant)) > 0
	})
	f.stop(i)
	plan, err := backup.OpenPlan(wrong.cfg.Data, nil, testTenant, nil)
	require.NoError(t, err)
	require.Contains(t, plan.Shards[0].Warning(), "quarantined (outvoted)")
	require.NoError(t, plan.Close())
	f.start(i)
	wrong = f.nodes[i]
	f.requireRefusals(wrong)

	for _, n := range f.full() {
		f.eventually("the partition halts", func() bool {
			return f.shardGauge(n, "tierq_quorum_state") == partition.QuorumHalted
		})
		f.requireRefusals(n)
		_, err := n.member.Partition(f.shard)
		require.ErrorContains(t, err, "tierq shard release")
		q, err := f.clientAt(n).DescribeQueue(f.ctx, "q")
		require.NoError(t, err)
		require.EqualValues(t, partition.QuorumHalted, q.Partitions[0].QuorumState)
	}

	require.NoError(t, sound.raft.Release(f.shard))
	f.awaitGathered(sound)
	w.goesOn()
	require.NoError(t, wrong.raft.Release(f.shard))
	w.end()
}

func TestDisputeGathersAtOneReplica(t *testing.T) {
	fleettest.Run(t, testDisputeGathersAtOneReplica)
}

func testDisputeGathersAtOneReplica(t *testing.T) {
	f, other, serving := openVerdictFleet(t)
	w := startTraffic(f, "g")
	w.goesOn()
	for _, n := range f.full() {
		require.NoError(t, n.raft.Dispute(f.shard, f.replica(n), 1, f.replica(serving)))
		require.EqualValues(t, 1, f.shardGauge(n, "tierq_divergent_undecided"))
	}
	f.awaitGathered(serving)
	f.eventually("the other side sends readers on", func() bool {
		_, _, err := other.Browse(f.ctx, api.Browse{Queue: "q"})
		to, ok := errors.AsType[*api.ElsewhereError](err)
		return ok && to.Host == serving.id
	})
	w.goesOn()

	f.eventually("the operator discards the serving side", func() bool {
		return other.RebuildReplica(f.ctx, f.shard, serving.id) == nil
	})
	f.awaitGathered(other)
	w.goesOn()
	require.NoError(t, other.raft.EndDispute(f.shard))
	require.EqualValues(t, -1, f.shardGauge(other, "tierq_divergent_undecided"))
	w.end()
}
