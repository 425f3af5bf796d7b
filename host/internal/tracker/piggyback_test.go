package tracker

import (
	"testing"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/hosttest"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
)

// testHost is a tracker with the parts below it.
type testHost struct {
	*hosttest.Parts
	tracker *Tracker
}

func witnessed(t *testing.T) *testHost {
	p := hosttest.Witnessed(t)
	return &testHost{p, New(p.Env, Options{Engine: p.Engine, Roster: p.Roster, Standings: p.Standings})}
}

// markedHost is a host with a full replica of a shard that has a witness.
func markedHost(t *testing.T, replica queue.ReplicaID) (*testHost, *engine.Replica) {
	h := witnessed(t)
	run := h.AddReplica(replica)
	p, _ := h.Roster.Placement(run.Shard)
	h.tracker.OnStart(p, run)
	return h, run
}

// recorder is a connection that keeps the last batch's messages.
type recorder struct {
	raftio.IConnection
	sent []raftpb.Message
}

func (r *recorder) SendMessageBatch(b raftpb.MessageBatch) error {
	r.sent = b.Requests
	return nil
}

// deliver takes a message from one host to another, as the transport does, and returns what the engine there gets.
func deliver(t *testing.T, from, to *testHost, m raftpb.Message) raftpb.Message {
	t.Helper()
	wire := &recorder{}
	require.NoError(t, (&piggybackConn{wire, from.tracker}).SendMessageBatch(raftpb.MessageBatch{Requests: []raftpb.Message{m}}))
	var got raftpb.MessageBatch
	to.tracker.Messages(func(b raftpb.MessageBatch) { got = b })(raftpb.MessageBatch{Requests: wire.sent})
	require.Len(t, got.Requests, 1)
	return got.Requests[0]
}

// TestMarks: a follower's answer to Raft tells the leader's host what is on the follower's disk; the engines notice nothing.
func TestMarks(t *testing.T) {
	leader, _ := markedHost(t, 1)
	follower, run := markedHost(t, 2)
	shard := run.Shard
	answer := func(index uint64) raftpb.Message {
		return raftpb.Message{Type: raftpb.ReplicateResp, ShardID: shard, From: 2, To: 1, Term: 3, LogIndex: index}
	}
	has := func(index uint64) bool { have, _, _ := leader.tracker.count(shard, 3, index, true); return have > 0 }

	m := hosttest.Replicate(shard, 2, 4, 1)
	m.Commit = 4
	require.False(t, readsPiggyback(run, 1))
	require.Equal(t, m, deliver(t, leader, follower, m))
	require.True(t, readsPiggyback(run, 1), "the leader says that it reads marks")

	follower.Engine.OnApplied(run, 4)
	require.Equal(t, answer(5), deliver(t, follower, leader, answer(5)))
	require.False(t, has(5), "no stream of reports is open, whose end would be noticed")
	leader.tracker.OnReport(2, peer.CopyReport{Shard: shard, Replica: 2, Durable: 4, Term: 3, Applied: 4}, 3, 4)
	require.Equal(t, answer(5), deliver(t, follower, leader, answer(5)))
	require.True(t, has(5))
	leader.tracker.OnReport(2, peer.CopyReport{Shard: shard, Replica: 2, Durable: 4, Term: 3, Applied: 3}, 3, 4)
	require.True(t, has(5), "an older report takes nothing back")
	leader.tracker.OnReport(2, peer.CopyReport{Shard: shard, Replica: 2, Durable: 4, Term: 2, Applied: 3}, 3, 4)
	require.True(t, has(5), "nor does one of an older term")

	rejected := answer(9)
	rejected.Reject = true
	require.Equal(t, rejected, deliver(t, follower, leader, rejected))
	require.False(t, has(6))

	// A whole state is on its way: what it covers is in the log's record only.
	follower.tracker.Chunks(func(raftpb.Chunk) bool { return true })(raftpb.Chunk{ShardID: shard, ReplicaID: 2, Index: 50})
	deliver(t, follower, leader, answer(50))
	require.False(t, has(50))
	leader.tracker.OnReport(2, peer.CopyReport{Shard: shard, Replica: 2, Applied: 4}, 3, 4)
	require.False(t, has(5), "nor does what its log had before")
	follower.Engine.OnApplied(run, 50)
	deliver(t, follower, leader, answer(51))
	require.True(t, has(51))

	leader.tracker.OnDisconnect(2)
	deliver(t, follower, leader, answer(52))
	require.False(t, has(51), "with the stream's end nothing counts any more")
}

// A state that came whole and is told of late takes nothing back from the next one, which is on its way: the log does not count until
// that is installed.
func TestMarksWhileTheNextStateComes(t *testing.T) {
	h, run := markedHost(t, 2)
	run.OnSaved(200, 3)
	take := h.tracker.Chunks(func(raftpb.Chunk) bool { return true })
	require.True(t, take(raftpb.Chunk{ShardID: run.Shard, ReplicaID: 2, Index: 200}))
	run.NoteReceived(100)
	h.Engine.OnApplied(run, 100)
	require.Equal(t, peer.CopyReport{Shard: run.Shard, Replica: 2, Applied: 100}, copyReport(run))
	h.Engine.OnApplied(run, 200)
	require.EqualValues(t, 200, copyReport(run).Durable)
}

// TestMarksOfOlderVersions: a leader that sends no marks is told in time by reports.
func TestMarksOfOlderVersions(t *testing.T) {
	follower, run := markedHost(t, 2)
	read := follower.tracker.Messages(func(raftpb.MessageBatch) {})
	m := hosttest.Replicate(run.Shard, 2, 4, 1)
	m.HintHigh = piggybackTag
	read(raftpb.MessageBatch{Requests: []raftpb.Message{m}})
	require.True(t, readsPiggyback(run, 1))
	read(raftpb.MessageBatch{Requests: []raftpb.Message{hosttest.Replicate(run.Shard, 2, 5, 1)}})
	require.False(t, readsPiggyback(run, 1), "it was replaced by an older one")
	require.False(t, readsPiggyback(run, 3))
}
