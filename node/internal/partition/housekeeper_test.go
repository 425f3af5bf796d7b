package partition

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/node/internal/assign"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/queuetest"
)

// fakeFleet is three full replicas on hosts of the same numbers.
type fakeFleet struct {
	Fleet
	older, unheard uint64
	olderKnows     uint32 // format level
	dead           map[uint64]bool
	unconfirmed    error
	gone           map[queue.Producer]bool
}

func (f *fakeFleet) View() *catalog.View { return new(catalog.View) }

func (f *fakeFleet) Options(uint64) (queue.QueueOptions, bool) { return queue.QueueOptions{}, true }
func (f *fakeFleet) Refresh(context.Context) error             { return nil }
func (f *fakeFleet) FullReplicas(uint64) []Replica {
	return []Replica{{1, 1}, {2, 2}, {3, 3}}
}
func (f *fakeFleet) Behind(_ uint64, level uint32) (older, unheard uint64) {
	if level <= f.olderKnows {
		return 0, f.unheard
	}
	return f.older, f.unheard
}
func (f *fakeFleet) Settled(uint64, queue.ReplicaID) bool { return true }
func (f *fakeFleet) Withholds(_, _ uint64) bool           { return false }
func (f *fakeFleet) Placement(shard uint64) catalog.Placement {
	replicas := []catalog.Replica{{ID: 1, HostID: 1}, {ID: 2, HostID: 2}, {ID: 3, HostID: 3}}
	return catalog.Placement{Shard: shard, Partition: 1, Replicas: replicas}
}
func (f *fakeFleet) Turns(shard uint64, mayLead func(catalog.Replica) bool) []catalog.Replica {
	return f.Placement(shard).Turns(2, mayLead)
}
func (f *fakeFleet) Follows(host, _ uint64) bool { return f.Alive(host) }
func (f *fakeFleet) Gone(_ context.Context, shard uint64, groups []queue.GroupID) (gone []queue.GroupID) {
	for _, id := range groups {
		if f.gone[queue.Producer{Kind: queue.ProducerOutbox, ID: shard, Sub: uint64(id)}] {
			gone = append(gone, id)
		}
	}
	return gone
}
func (f *fakeFleet) Alive(host uint64) bool   { return !f.dead[host] }
func (f *fakeFleet) Slow(uint64) bool         { return false }
func (f *fakeFleet) Works(host uint64) bool   { return f.Alive(host) }
func (f *fakeFleet) Unconfirmed(uint64) error { return f.unconfirmed }
func newFakeFleet() *fakeFleet                { return &fakeFleet{dead: map[uint64]bool{}} }
func keeperOf(f Fleet) *housekeeper {
	return &housekeeper{Partition: &Partition{shard: 4, host: 1, self: 1, fleet: f}, balancer: &balancer{}}
}

func TestSleepingShardIsLookedAtWhenAChoreIsDue(t *testing.T) {
	now, asleep := time.Now(), true
	k := keeperOf(newFakeFleet())
	k.tick, k.asleep = housekeepTick, func(uint64) bool { return asleep }
	k.configured.Store(true)
	k.nextRest, k.balancer = now.Add(choreRest), calmBalancer(now)
	require.Equal(t, housekeepAsleep, k.pause(now))
	require.Equal(t, time.Second, k.pause(k.nextRest.Add(-time.Second)), "retention by age")
	require.Equal(t, housekeepTick, k.pause(k.nextRest))

	k.quorum.Store(QuorumSoft)
	require.Equal(t, housekeepTick, k.pause(now), "only a look ends the state")
	k.quorum.Store(QuorumHealthy)
	asleep = false
	require.Equal(t, housekeepTick, k.pause(now))
}

// calmBalancer has just found that no other replica has its turn.
func calmBalancer(now time.Time) *balancer {
	b, s := &balancer{}, assign.Shard{Self: 1, Replicas: []assign.Replica{{ID: 1, Fitness: assign.Fit}}}
	for _, at := range []time.Time{now.Add(-time.Minute), now} {
		b.lead.Next(at, s, func() queue.ReplicaID { return 0 })
	}
	return b
}

// fakeRaft applies to a state in memory.
type fakeRaft struct {
	raft
	m      *queuetest.Machine
	leader queue.ReplicaID
}

func (r fakeRaft) Leader() (queue.ReplicaID, uint64, uint64, bool) {
	return r.leader, uint64(r.leader), 1, r.leader != 0
}

func (r fakeRaft) Stamp() queue.Stamp     { return 1 }
func (r fakeRaft) Wall() queue.Stamp      { return 1 }
func (r fakeRaft) AwaitWall() queue.Stamp { return r.Wall() }
func (r fakeRaft) Propose(_ context.Context, cmd []byte) (queue.Result, error) {
	return r.m.Raw(cmd), nil
}

// TestForgetsOutboxesWhoseSourceIsGone: at the second look, and no other.
func TestForgetsOutboxesWhoseSourceIsGone(t *testing.T) {
	m := queuetest.New(t)
	outbox := func(shard, group uint64) queue.Producer {
		return queue.Producer{Kind: queue.ProducerOutbox, ID: shard, Sub: group}
	}
	for _, p := range []queue.Producer{outbox(7, 1), outbox(7, 2), outbox(9, 1)} {
		m.Do(&queue.Enqueue{Stamp: 1, Publishes: []queue.Publish{{Producer: p, Low: 1, Messages: []queue.Message{{Seq: 1}}}}})
	}
	left := func() []queue.Producer {
		list, err := m.Outboxes(queue.Producer{}, 10)
		require.NoError(t, err)
		return list
	}
	f := newFakeFleet()
	f.gone = map[queue.Producer]bool{outbox(7, 2): true, outbox(9, 1): true}
	k := keeperOf(f)
	k.reader, k.raft, k.log = m, fakeRaft{m: m}, zap.NewNop()
	k.forget(t.Context())
	require.Len(t, left(), 3)
	k.forget(t.Context())
	require.Len(t, left(), 3, "it is not time yet")
	delete(f.gone, outbox(9, 1))
	k.nextForget = time.Time{}
	k.forget(t.Context())
	require.Equal(t, []queue.Producer{outbox(7, 1), outbox(9, 1)}, left())
	applied := m.Meta().Applied
	k.nextForget = time.Time{}
	k.forget(t.Context())
	require.Equal(t, applied, m.Meta().Applied, "nothing is proposed for nothing")
	m.RequireSame()
}

// deadlineRaft has no leader: it notes until when a read barrier would have waited.
type deadlineRaft struct {
	raft
	until time.Time
}

func (r *deadlineRaft) ReadIndex(ctx context.Context) error {
	r.until, _ = ctx.Deadline()
	return code.New(code.NoLeader, "")
}

func TestFreshenLeavesTimeForTheAnswer(t *testing.T) {
	for left, want := range map[time.Duration]time.Duration{time.Hour: freshenTimeout, time.Second: time.Second / 2} {
		faketime.Test(t, func(t *testing.T) {
			r := &deadlineRaft{}
			ctx, cancel := context.WithTimeout(t.Context(), left)
			defer cancel()
			(&Partition{raft: r}).Freshen(ctx)
			require.Equal(t, want, time.Until(r.until))
		})
	}
}
