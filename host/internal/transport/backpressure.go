package transport

import (
	"sync/atomic"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/task"
)

// filterMessages wraps the handler of arriving messages. It drops all messages if the data directory is outdated. It
// also drops the responses of a follower whose snapshot is held back, the messages that flow control keeps from the
// engine, and the entries for which a follower has no memory or disk space. It shows the remaining messages to the
// election observer.
func (f *Factory) filterMessages(next raftio.MessageHandler) raftio.MessageHandler {
	return func(batch raftpb.MessageBatch) {
		if !f.admitBatch(batch) {
			return
		}
		kept := batch.Requests[:0]
		for i := range batch.Requests {
			m := &batch.Requests[i]
			if f.fitsLog(m) && f.Sender.admits(m) && f.engine.Sender().Received(m) && f.takesEntries(m) {
				f.elections.Received(m)
				kept = append(kept, *m)
			}
		}
		batch.Requests = kept
		next(batch)
	}
}

// backpressure is the state by which a full follower decides whether it accepts more entries.
type backpressure struct {
	refused atomic.Uint64 // the size of the entries that the disk last had no room for; 0 if it had room

	applyWarning, roomWarning task.Occasionally
}

// backpressures holds the backpressure of each replica.
var backpressures = engine.NewSlot[backpressure]()

// takesEntries returns false for a Replicate message to a follower that lacks the disk space or the memory for it.
// Empty Replicate messages are dropped too then, because their rejection would make the leader send the entries again.
// Heartbeats still pass.
func (f *Factory) takesEntries(m *raftpb.Message) bool {
	if m.Type != raftpb.Replicate || m.ShardID == catalog.ShardID {
		return true
	}
	run, ok := f.engine.Replica(m.ShardID)
	if !ok || run.Witness || uint64(run.ID) != m.To {
		return true
	}
	return f.hasRoomFor(run, m) && f.hasMemoryFor(run, m)
}

// bulkBytes is the size from which a Replicate message shows that its follower is catching up, provided that all
// entries in the message are already committed.
const bulkBytes = 64 << 10

// hasRoomFor keeps a follower that catches up from filling its disk. New entries need no such check, because the leader
// refuses publishes while this disk is nearly full.
func (f *Factory) hasRoomFor(run *engine.Replica, m *raftpb.Message) bool {
	bytes := backpressures.Of(run).refused.Load()
	if bytes == 0 && lastOf(m) <= m.Commit {
		bytes = raftpb.GetEntrySliceSize(m.Entries)
	}
	if bytes < bulkBytes {
		return true
	}
	err := f.disk.CatchUp(bytes)
	if err == nil {
		backpressures.Of(run).refused.Store(0)
		return true
	}
	backpressures.Of(run).refused.Store(bytes)
	if backpressures.Of(run).roomWarning.Due() {
		f.Log.Warn("a replica has no room for the entries that it has missed, and waits",
			event.Is("no-room"), zap.Uint64("shard", run.Shard), zap.Error(err))
	}
	return false
}

// hasMemoryFor bounds the memory of the entries that followers have received and not applied yet.
func (f *Factory) hasMemoryFor(run *engine.Replica, m *raftpb.Message) bool {
	admitted := f.engine.AdmitEntries(run, m)
	if !admitted && backpressures.Of(run).applyWarning.Due() {
		f.Log.Warn("a follower takes no more entries until it has applied those it has: check this host's disk and CPU",
			event.Is("apply-behind"), zap.Uint64("shard", run.Shard), zap.Uint64("applied", run.Applied()))
	}
	return admitted
}
