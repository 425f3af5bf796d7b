package transport

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/election"
	"github.com/tierq/tierq/host/internal/hosttest"
	"github.com/tierq/tierq/host/internal/quiesce"
	"github.com/tierq/tierq/host/internal/storage"
	"github.com/tierq/tierq/host/internal/tracker"
	"github.com/tierq/tierq/host/peer"
)

// recorder is a connection that keeps what is sent.
type recorder struct {
	mu     sync.Mutex
	sent   []raftpb.Message
	closed bool
}

func (r *recorder) Close() { r.mu.Lock(); defer r.mu.Unlock(); r.closed = true }

func (r *recorder) SendMessageBatch(b raftpb.MessageBatch) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sent = append(r.sent, b.Requests...)
	return nil
}

// lasts returns the last indexes of the Replicate messages to the witness that were sent.
func (r *recorder) lasts() (out []uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.sent {
		if r.sent[i].Type == raftpb.Replicate && r.sent[i].To == 3 {
			out = append(out, lastOf(&r.sent[i]))
		}
	}
	return out
}

// patience bounds every wait for something that must happen.
const patience = 90 * time.Second

// testHost is a Factory with the parts that a witnessConn uses.
type testHost struct {
	*hosttest.Parts
	tracker   *tracker.Tracker
	transport *Factory
}

// witnessed is a host whose replica leads a shard of two full replicas and a witness, and has saved 100 entries.
func witnessed(t *testing.T) *testHost {
	p := hosttest.Witnessed(t)
	leader := p.AddReplica(1)
	hosttest.Field[atomic.Uint64](leader, "savedTerm").Store(1)
	leader.OnSaved(100, 1)
	c := tracker.New(p.Env, tracker.Options{Engine: p.Engine, Roster: p.Roster, Standings: p.Standings})
	return &testHost{p, c, New(p.Env, Options{
		Engine: p.Engine, Storage: &storage.Storage{}, Roster: p.Roster, Standings: p.Standings, Tracker: c,
		Elections: election.NewObserver(p.Env, election.Options{Engine: p.Engine, Tracker: c}),
		Quiescer:  quiesce.New(p.Env, quiesce.Options{Engine: p.Engine}),
	})}
}

// TestWitnessWaitsForTheOtherFullReplica: the witness never has what an in-sync full replica lacks, so the loss of the leader
// leaves a shard that elects.
func TestWitnessWaitsForTheOtherFullReplica(t *testing.T) {
	h := witnessed(t)
	shard := catalog.FirstQueueShard
	report := func(durable uint64) {
		h.tracker.OnReport(2, peer.CopyReport{Shard: shard, Replica: 2, Durable: durable, Term: 1, Applied: durable}, 1, 1)
	}
	report(10)
	conn := &recorder{}
	c := newWitnessConn(h.transport, conn)
	defer c.Close()
	send := func(ms ...raftpb.Message) { require.NoError(t, c.SendMessageBatch(raftpb.MessageBatch{Requests: ms})) }
	sent := func() int { conn.mu.Lock(); defer conn.mu.Unlock(); return len(conn.sent) }

	send(hosttest.Replicate(shard, 3, 5, 5))
	require.Equal(t, []uint64{10}, conn.lasts(), "what the other has goes at once")
	send(hosttest.Replicate(shard, 2, 10, 4), hosttest.Replicate(shard, 3, 10, 4), raftpb.Message{Type: raftpb.Heartbeat, ShardID: shard, To: 3}, hosttest.Replicate(shard, 3, 14, 1))
	require.Equal(t, 3, sent(), "only entries for the witness wait, not those for the other, nor heartbeats")
	send(hosttest.Replicate(shard, 3, 3, 1))
	require.Equal(t, []uint64{10}, conn.lasts(), "what comes behind a held message keeps its place")

	report(14)
	require.Eventually(t, func() bool { return len(conn.lasts()) >= 2 }, patience, time.Millisecond)
	require.Equal(t, uint64(14), conn.lasts()[1])
	h.tracker.OnDisconnect(2)
	require.Eventually(t, func() bool { return len(conn.lasts()) == 4 }, patience, time.Millisecond, "the other is gone: the witness is told")
	require.Equal(t, []uint64{10, 14, 15, 4}, conn.lasts())
	send(hosttest.Replicate(shard, 3, 15, 1))
	require.Len(t, conn.lasts(), 5, "and is told at once from then on")

	h.tracker.OnReport(2, peer.CopyReport{Shard: shard, Replica: 2, Durable: 15, Term: 1, Applied: 15}, 1, 15)
	require.Equal(t, 1, h.tracker.InSync(shard),
		"what comes back may not lead before it has what the witness was told without it")
	send(hosttest.Replicate(shard, 3, 16, 1))
	require.Len(t, conn.lasts(), 5, "but the witness waits for it again")
	report(16)
	require.Equal(t, 2, h.tracker.InSync(shard))
}

// A witness that got an entry before the leader's disk would refuse its vote to that leader after a power loss.
func TestWitnessWaitsForTheLeadersDisk(t *testing.T) {
	h := witnessed(t)
	shard, conn := catalog.FirstQueueShard, &recorder{}
	run, err := h.Engine.FullReplica(shard)
	require.NoError(t, err)
	run.OnSaved(10, 1)
	c := newWitnessConn(h.transport, conn)
	defer c.Close()
	require.NoError(t, c.SendMessageBatch(raftpb.MessageBatch{
		Requests: []raftpb.Message{hosttest.Replicate(shard, 3, 9, 1), hosttest.Replicate(shard, 3, 10, 1), hosttest.Replicate(shard, 3, 11, 1)},
	}))
	require.Equal(t, []uint64{10}, conn.lasts())
	run.OnSaved(11, 1)
	require.Eventually(t, func() bool { return len(conn.lasts()) > 1 }, patience, time.Millisecond)
	require.Equal(t, []uint64{10, 11}, conn.lasts())
	run.OnSaved(11, 2)
	require.Eventually(t, func() bool { return len(conn.lasts()) > 2 }, patience, time.Millisecond,
		"a log that a later leader has cut holds nothing up")
}

// A witness that got a stopping leader's last entry alone would refuse its vote to the other full replica.
func TestStoppingHostTellsNoWitness(t *testing.T) {
	h := witnessed(t)
	conn := &recorder{}
	c := newWitnessConn(h.transport, conn)
	defer c.Close()
	h.Env.Tasks.Stop()
	batch := raftpb.MessageBatch{Requests: []raftpb.Message{hosttest.Replicate(catalog.FirstQueueShard, 3, 10, 1)}}
	require.NoError(t, c.SendMessageBatch(batch))
	require.Empty(t, conn.lasts())
}

// TestHeldMessagesEndWithTheConnection: nothing is sent, and no goroutine is left, after Close.
func TestHeldMessagesEndWithTheConnection(t *testing.T) {
	h := witnessed(t)
	shard := catalog.FirstQueueShard
	h.tracker.OnReport(2, peer.CopyReport{Shard: shard, Replica: 2, Durable: 1, Term: 1, Applied: 1}, 1, 1)
	conn := &recorder{}
	c := newWitnessConn(h.transport, conn)
	require.NoError(t, c.SendMessageBatch(raftpb.MessageBatch{Requests: []raftpb.Message{hosttest.Replicate(shard, 3, 1, 1)}}))
	c.Close()
	require.Empty(t, conn.lasts())
	require.True(t, conn.closed)
	require.ErrorIs(t, c.SendMessageBatch(raftpb.MessageBatch{Requests: []raftpb.Message{{Type: raftpb.Heartbeat, ShardID: shard, To: 3}}}), errConnClosed)
}

// TestWitnessIsToldOfSeveralAtOnce: while the others commit without its vote, a witness gets what has gathered as one message.
func TestWitnessIsToldOfSeveralAtOnce(t *testing.T) {
	h := witnessed(t)
	shard := catalog.FirstQueueShard
	report := func(durable uint64) {
		h.tracker.OnReport(2, peer.CopyReport{Shard: shard, Replica: 2, Durable: durable, Term: 1, Applied: durable}, 1, 1)
	}
	report(10)
	conn := &recorder{}
	c := newWitnessConn(h.transport, conn)
	defer c.Close()
	var batch raftpb.MessageBatch
	for prev := uint64(10); prev < 20; prev++ {
		m := hosttest.Replicate(shard, 3, prev, 1)
		m.Commit = prev
		batch.Requests = append(batch.Requests, m)
	}
	batch.Requests = append(batch.Requests, hosttest.Replicate(shard, 3, 12, 1))
	require.NoError(t, c.SendMessageBatch(batch))
	require.Empty(t, conn.lasts())
	report(20)
	require.Eventually(t, func() bool { return len(conn.lasts()) == 2 }, 30*time.Second, time.Millisecond)
	require.Equal(t, []uint64{20, 13}, conn.lasts(), "what follows on is one message, what does not is its own")
	conn.mu.Lock()
	defer conn.mu.Unlock()
	require.Len(t, conn.sent[0].Entries, 10)
	require.Equal(t, uint64(10), conn.sent[0].LogIndex)
	require.Equal(t, uint64(19), conn.sent[0].Commit)
}
