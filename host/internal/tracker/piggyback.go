package tracker

import (
	"context"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
)

// piggybackTag marks a Raft message that carries a copy report; host/FORMAT.md calls it a mark.
//
// A leader with a witness acknowledges a publish when another full replica has it on disk. That replica also sends its
// ReplicateResp when the entry is on disk. So the response carries the tag and the applied index, and the leader need
// not wait for a report by the peer API, which takes longer and costs both hosts more. The reports by the peer API
// continue, but less often. They show which hosts are connected, and carry the progress that no ReplicateResp has
// reported.
//
// The tag is in HintHigh, and the applied index in Commit. Dragonboat uses neither field in these messages. A leader
// tags its Replicate messages to show that it reads the piggyback. Until a follower has seen that, it sends each report
// by the peer API at once.
const piggybackTag = 0x7188_0001

// Messages wraps the handler of arriving messages. It reads the piggybacked reports, and removes them from the
// messages.
func (t *Tracker) Messages(next raftio.MessageHandler) raftio.MessageHandler {
	return func(batch raftpb.MessageBatch) {
		t.heardAt.Store(int64(t.Tasks.Uptime()))
		for i := range batch.Requests {
			if m := &batch.Requests[i]; m.Type == raftpb.Replicate || m.Type == raftpb.ReplicateResp {
				t.readPiggyback(m)
			}
		}
		next(batch)
	}
}

func (t *Tracker) readPiggyback(m *raftpb.Message) {
	run, ok := t.engine.Replica(m.ShardID)
	if !ok {
		return
	}
	run, marked := run, m.HintHigh == piggybackTag
	switch {
	case uint64(run.ID) != m.To: // The engine drops a message for another replica.
	case m.Type == raftpb.Replicate && marked:
		m.HintHigh = 0
		reporting.Of(run).piggybackLeader.Store(m.From)
	case m.Type == raftpb.Replicate:
		// The leader's host runs an older version, which does not read the piggyback.
		reporting.Of(run).piggybackLeader.CompareAndSwap(m.From, 0)
	case marked && !m.Reject:
		r := peer.CopyReport{Shard: m.ShardID, Replica: m.From, Durable: m.LogIndex, Term: m.Term, Applied: m.Commit}
		m.HintHigh, m.Commit = 0, 0
		_, term := t.engine.OwnLeader(m.ShardID)
		t.onPiggyback(r, term, run.Applied())
	}
}

// piggybackTransport adds the piggyback to the messages that this host sends.
type piggybackTransport struct {
	raftio.ITransport
	tracker *Tracker
}

// Transport wraps a transport, so that each Replicate and ReplicateResp that passes it carries the piggyback.
func (t *Tracker) Transport(under raftio.ITransport) raftio.ITransport {
	return &piggybackTransport{under, t}
}

// GetConnection implements raftio.ITransport.
func (t *piggybackTransport) GetConnection(ctx context.Context, target string) (raftio.IConnection, error) {
	c, err := t.ITransport.GetConnection(ctx, target)
	if err != nil {
		return nil, err
	}
	return &piggybackConn{c, t.tracker}, nil
}

// piggybackConn is one connection of a piggybackTransport.
type piggybackConn struct {
	raftio.IConnection
	tracker *Tracker
}

// SendMessageBatch implements raftio.IConnection. It changes the batch in place, which the engine does not use again.
func (c *piggybackConn) SendMessageBatch(batch raftpb.MessageBatch) error {
	for i := range batch.Requests {
		c.tracker.attachPiggyback(&batch.Requests[i])
	}
	return c.IConnection.SendMessageBatch(batch)
}

// attachPiggyback tags a Replicate or an accepting ReplicateResp, if its shard counts copies by reports.
func (t *Tracker) attachPiggyback(m *raftpb.Message) {
	if m.Type != raftpb.Replicate && (m.Type != raftpb.ReplicateResp || m.Reject) {
		return
	}
	run, ok := t.engine.Replica(m.ShardID)
	if !ok {
		return
	}
	if !ReportsCopies(run) || uint64(run.ID) != m.From {
		return
	}
	if m.Type == raftpb.Replicate {
		m.HintHigh = piggybackTag
		return
	}
	// The engine sends this response after the save. The response proves no copy while a received snapshot is not
	// installed yet, because the log then covers entries whose data are not in the store.
	if applied := run.Applied(); applied >= run.Received() && !reporting.Of(run).noCopy.Load() {
		m.HintHigh, m.Commit = piggybackTag, applied
	}
}

// readsPiggyback reports whether a leader has shown that it reads this replica's piggybacked reports.
//
// If so, the follower may delay the reports that it sends by the peer API for 20 ms, to send several together.
func readsPiggyback(run *engine.Replica, leader queue.ReplicaID) bool {
	return reporting.Of(run).piggybackLeader.Load() == uint64(leader)
}

// Chunks wraps the handler of snapshot chunks. It records each snapshot before the engine has any of it, so that the
// replica reports no copy until the snapshot is installed.
func (t *Tracker) Chunks(next raftio.ChunkHandler) raftio.ChunkHandler {
	return func(chunk raftpb.Chunk) bool {
		if run, ok := t.engine.Replica(chunk.ShardID); ok {
			if run := run; uint64(run.ID) == chunk.ReplicaID {
				run.NoteReceived(chunk.Index)
			}
		}
		return next(chunk)
	}
}
