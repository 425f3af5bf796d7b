package coldstart

import (
	"slices"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/engine"
)

// Messages wraps the handler of arriving Raft messages. It wakes the cold replicas that they are for, and buffers their
// messages until they have started.
func (w *Waker) Messages(next raftio.MessageHandler) raftio.MessageHandler {
	w.deliver = next
	return func(batch raftpb.MessageBatch) {
		if w.summaries.On() {
			kept := batch.Requests[:0]
			for i := range batch.Requests {
				if w.passes(&batch, &batch.Requests[i]) {
					kept = append(kept, batch.Requests[i])
				}
			}
			batch.Requests = kept
		}
		next(batch)
	}
}

// passes reports whether the engine gets a message now. Otherwise the message is buffered for a wake, or dropped.
func (w *Waker) passes(batch *raftpb.MessageBatch, m *raftpb.Message) bool {
	if m.ShardID <= catalog.ShardID {
		return true
	}
	k := w.underWay(m.ShardID)
	if k == nil {
		if run, runs := w.engine.Replica(m.ShardID); runs && w.keepsRunning(run, m) {
			return true
		}
		if !w.wakesFor(m) {
			return false
		}
		if k, _ = w.begin(m.ShardID, byMessage); k == nil {
			return false
		}
	}
	k.needed.Notify()
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.passingAll || k.passing && !needsLeader(m) {
		return true
	}
	if len(k.held) < heldMessages {
		one := *batch
		one.Requests = []raftpb.Message{*m}
		k.held = append(k.held, one)
	}
	return false
}

func (w *Waker) keepsRunning(run *engine.Replica, m *raftpb.Message) bool {
	if asksForVote(m) || needsLeader(m) {
		return run.Touch(w.Tasks.Uptime())
	}
	return !run.Stopping()
}

// wakesFor reports whether a message starts a cold replica. Late messages of the term in which the shard stopped do
// not.
func (w *Waker) wakesFor(m *raftpb.Message) bool {
	_, r, ok := w.summaries.Own(m.ShardID)
	note, known := w.summaries.Get(m.ShardID)
	switch {
	case !ok || uint64(r.ID) != m.To || known && !note.Cold:
		return false
	case m.Type == raftpb.Heartbeat || m.Type == raftpb.Replicate:
		return m.Term > note.Term
	}
	return asksForVote(m) || needsLeader(m)
}

// release delivers the buffered messages in order, and returns them. Proposals and reads need a leader, and stay
// buffered unless the argument all is true.
func (w *Waker) release(k *wake, all bool) (delivered []raftpb.MessageBatch) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.held = slices.DeleteFunc(k.held, func(batch raftpb.MessageBatch) bool {
		if !all && needsLeader(&batch.Requests[0]) {
			return false
		}
		delivered = append(delivered, batch)
		if w.engine.Enter() {
			defer w.engine.Leave()
			batch.Requests = slices.Clone(batch.Requests)
			w.deliver(batch)
		}
		return true
	})
	k.passing, k.passingAll = true, all
	return delivered
}

// needsLeader reports whether the engine drops a message at a replica that knows no leader.
func needsLeader(m *raftpb.Message) bool {
	return m.Type == raftpb.Propose || m.Type == raftpb.ReadIndex
}
