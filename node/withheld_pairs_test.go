package node

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

func TestStrictQueueWaitsForTheHeal(t *testing.T) {
	fleettest.Run(t, testStrictQueueWaitsForTheHeal)
}

func testStrictQueueWaitsForTheHeal(t *testing.T) {
	f, sound, wrong := openVerdictFleet(t)
	f.quarantine(wrong, false)
	f.eventually("the queue is strict", func() bool {
		q, _ := wrong.member.View().QueueOfShard(f.shard)
		q.Options.Durability = queue.DurabilityStrict
		_, err := wrong.ConfigureQueue(f.ctx, "q", q.Options)
		return err == nil
	})
	publish := func(n *Node) error {
		_, err := n.Publish(f.ctx, api.Publish{Queue: "q", Publish: queue.Publish{Messages: []queue.Message{{}}}})
		return err
	}
	f.eventually("a publish is refused", func() bool { return code.Is(publish(sound), code.InSyncNotEnough) })
	f.quarantine(wrong, true)
	f.eventually("a publish is taken", func() bool { return publish(f.awaitLeader(nil)) == nil })
}

// The quarantined host is the home of the group that sends the letter, and takes every call.
func TestDeadLettersAndGrowthPassAQuarantinedReplica(t *testing.T) {
	fleettest.Run(t, testDeadLettersAndGrowthPassAQuarantinedReplica)
}

func testDeadLettersAndGrowthPassAQuarantinedReplica(t *testing.T) {
	f, wrong, _ := openVerdictFleet(t)
	c := f.clientAt(wrong)
	f.quarantine(wrong, false)
	succeeds := func(what string, call func() (any, error)) {
		f.eventually(what, func() bool { _, err := call(); return err == nil })
	}
	succeeds("queue", func() (any, error) { return c.CreateQueue(f.ctx, &tierqv1.CreateQueueRequest{Name: "jobs"}) })
	succeeds("group", func() (any, error) {
		return c.CreateGroup(f.ctx, &tierqv1.CreateGroupRequest{Queue: "jobs", Name: "g", HomeHost: wrong.id,
			Config: &tierqv1.GroupConfig{DeadLetterQueue: "q"}})
	})
	succeeds("publish", func() (any, error) { return c.Publish(f.ctx, "jobs", client.Message{Body: []byte("bad")}) })
	receive := func(name string) (d *client.Delivery) {
		f.eventually("a message of "+name, func() bool {
			if got, _ := c.Receive(f.ctx, name, "g", client.ReceiveOptions{}); len(got) > 0 {
				d = got[0]
			}
			return d != nil
		})
		return d
	}
	f.eventually("the message is dead", func() bool {
		out, err := c.Reject(f.ctx, "jobs", "g", "", receive("jobs").Receipt)
		return err == nil && out[0].Err == nil
	})
	require.Equal(t, "bad", string(receive("q").Body))

	succeeds("growth", func() (any, error) { return c.GrowQueue(f.ctx, "q", 2) })
	f.eventually("the new partition is open and has the group", func() bool {
		q, _ := wrong.member.View().QueueOfShard(f.shard)
		return len(q.Shards) == 2 && wrong.quotas.HoldsGroup(q.Shards[1], "g")
	})
	require.True(t, wrong.raft.Standing(f.shard, f.replica(wrong)).Quarantined)
}
