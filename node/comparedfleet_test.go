package node

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/swarm"
)

// openComparedFleet adds witnesses until the fleet has three hosts.
func openComparedFleet(t *testing.T, l layoutOf) *faultFleet {
	l.witnesses = max(0, 3-l.full)
	return openFaultFleet(t, l, 4*time.Minute)
}

// atSomeHost makes a call that may be repeated at one full host after the other, until a host takes the call.
func (f *faultFleet) atSomeHost(what string, call func(context.Context, *Node) error) {
	turn := 0
	f.eventually(what, func() bool {
		ctx, cancel := context.WithTimeout(f.ctx, 10*time.Second)
		defer cancel()
		turn++
		err := call(ctx, f.full()[turn%len(f.full())])
		if err != nil && turn%1000 == 0 {
			f.Logf("%s: %v", what, err)
		}
		return err == nil
	})
}

// publishBatch publishes the one batch of a producer.
func (f *faultFleet) publishBatch(producer uint64, messages []queue.Message) {
	for i := range messages {
		messages[i].Seq = queue.Seq(i + 1)
	}
	f.atSomeHost("a publish", func(ctx context.Context, n *Node) error {
		_, err := n.Publish(ctx, api.Publish{Queue: "q", Publish: queue.Publish{
			Producer: queue.Producer{Kind: queue.ProducerClient, ID: producer}, Low: 1, Messages: messages,
		}})
		return err
	})
}

func (f *faultFleet) stateOn(n *Node) (m *queue.QueueStateMachine) {
	f.eventually("the replica runs", func() (runs bool) {
		m, runs = auditHost{n}.machine(f.shard)
		return runs
	})
	return m
}

func (f *faultFleet) replicaID(n *Node) queue.ReplicaID {
	p, _ := n.raft.Catalog().Placement(f.shard)
	r, _ := p.OnHost(n.id)
	return r.ID
}

func (f *faultFleet) awaitSuccessor(n *Node, old queue.ReplicaID) {
	f.eventually("the rebuild has ended", func() bool {
		return f.replicaID(n) != old && len(n.raft.Catalog().Moves()) == 0
	})
}

// verdict returns the first round that alarms or compares all replicas.
func (f *faultFleet) verdict() (r swarm.Report) {
	f.eventually("a round with a verdict", func() bool {
		n := f.awaitLeader(nil)
		begun, err := n.beginCheck(f.shard)
		if err != nil {
			return false
		}
		r, _ = n.audit.Await(f.ctx, f.shard, begun.Round)
		return r.Phase == swarm.PhaseDone && r.Verdict != swarm.VerdictNotCompared && len(r.Replicas) == len(f.full())
	})
	return r
}

// requireEqual also checks the invariants, which a round with equal roots leaves out.
func (f *faultFleet) requireEqual() swarm.Report {
	f.Helper()
	r := f.verdict()
	require.Equal(f, swarm.VerdictEqual, r.Verdict, "%+v", r)
	s := f.stateOn(f.awaitLeader(nil)).Shard().Snapshot()
	defer s.Close()
	require.NoError(f, queue.CheckSnapshot(s, nil))
	return r
}
