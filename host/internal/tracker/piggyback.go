package tracker

import (
	"context"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
)

// A leader with a witness answers a publish when another full replica has it on disk (G1). The same replica's answer to Raft, which
// commits the entry, is sent when it is on disk. So that answer carries a mark, and what the replica has applied, and the
// leader need not wait for a report by the peer API, which takes longer and costs both hosts more. The reports go on, less often:
// they say who is connected, and what no answer says.
//
// The mark stands in fields of a message that the engine does not use in messages of its type: HintHigh, and Commit for the applied
// index. A replica reports at once until the leader's own marks show that the leader reads marks.
const piggybackTag = 0x7188_0001

// Messages takes up what the messages that arrive say beside Raft's part.
func (t *Tracker) Messages(next raftio.MessageHandler) raftio.MessageHandler {
	return func(batch raftpb.MessageBatch) {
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
	case uint64(run.ID) != m.To: // the engine drops it
	case m.Type == raftpb.Replicate && marked:
		m.HintHigh = 0
		reporting.Of(run).piggybackLeader.Store(m.From)
	case m.Type == raftpb.Replicate:
		reporting.Of(run).piggybackLeader.CompareAndSwap(m.From, 0) // a version that does not know marks leads now
	case marked && !m.Reject:
		r := peer.CopyReport{Shard: m.ShardID, Replica: m.From, Durable: m.LogIndex, Term: m.Term, Applied: m.Commit}
		m.HintHigh, m.Commit = 0, 0
		_, term := t.engine.OwnLeader(m.ShardID)
		t.onPiggyback(r, term, run.Applied())
	}
}

// piggybackTransport marks what this host sends.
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

type piggybackConn struct {
	raftio.IConnection
	tracker *Tracker
}

// SendMessageBatch implements raftio.IConnection. The batch is the engine's, which is done with it when this returns.
func (c *piggybackConn) SendMessageBatch(batch raftpb.MessageBatch) error {
	for i := range batch.Requests {
		c.tracker.attachPiggyback(&batch.Requests[i])
	}
	return c.IConnection.SendMessageBatch(batch)
}

// attachPiggyback marks one message.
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
	// The engine sends this after the save. While a state that came whole is not installed, the log's word does not count.
	if applied := run.Applied(); applied >= run.Received() && !reporting.Of(run).noCopy.Load() {
		m.HintHigh, m.Commit = piggybackTag, applied
	}
}

// readsPiggyback says whether a leader learns by marks what this replica has on disk.
func readsPiggyback(run *engine.Replica, leader queue.ReplicaID) bool {
	return reporting.Of(run).piggybackLeader.Load() == uint64(leader)
}

// Chunks notes that a whole state comes before the engine has any of it.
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
