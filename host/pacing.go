package host

import (
	"sync/atomic"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/flow"
	"github.com/tierq/tierq/host/internal/task"
)

// paceMessages drops the arriving messages that the engine must not get.
func (t *transports) paceMessages(next raftio.MessageHandler) raftio.MessageHandler {
	return func(batch raftpb.MessageBatch) {
		if !t.admitBatch(batch) {
			return
		}
		kept := batch.Requests[:0]
		for i := range batch.Requests {
			m := &batch.Requests[i]
			if t.fitsLog(m) && t.outbound.hears(m) && t.engine.sender.Received(m) && t.takesEntries(m) {
				t.noteCandidate(m)
				t.insist(m)
				kept = append(kept, *m)
			}
		}
		batch.Requests = kept
		next(batch)
	}
}

// intake is what a full replica of a queue keeps to decide whether it takes more entries.
type intake struct {
	backlog flow.Backlog
	refused atomic.Uint64 // the bytes of missed entries that the disk had no room for; 0: none

	applyWarning, roomWarning task.Occasionally
}

// takesEntries is false for a Replicate message to a follower that cannot take more now. Empty messages are refused
// too: their rejection would make the leader send the entries again. Heartbeats go on.
func (t *transports) takesEntries(m *raftpb.Message) bool {
	if m.Type != raftpb.Replicate || m.ShardID == catalog.ShardID {
		return true
	}
	v, _ := t.engine.replicas.Load(m.ShardID)
	run, ok := v.(*running)
	if !ok || run.witness || uint64(run.id) != m.To {
		return true
	}
	return t.hasRoomFor(run, m) && t.hasMemoryFor(run, m)
}

// bulkBytes is the size from which a message of committed entries counts as catching up.
const bulkBytes = 64 << 10

// hasRoomFor keeps the entries that a replica has missed from filling the disk. New entries need no such test: the
// leader refuses publishes while this disk is nearly full.
func (t *transports) hasRoomFor(run *running, m *raftpb.Message) bool {
	bytes := run.intake.refused.Load()
	if bytes == 0 && lastOf(m) <= m.Commit {
		bytes = raftpb.GetEntrySliceSize(m.Entries)
	}
	if bytes < bulkBytes {
		return true
	}
	err := t.disk.CatchUp(bytes)
	if err == nil {
		run.intake.refused.Store(0)
		return true
	}
	run.intake.refused.Store(bytes)
	if run.intake.roomWarning.Due() {
		t.log.Warn("a replica has no room for the entries that it has missed, and waits",
			event.Is("no-room"), zap.Uint64("shard", run.shard), zap.Error(err))
	}
	return false
}

// hasMemoryFor bounds what waits for a follower's apply.
func (t *transports) hasMemoryFor(run *running, m *raftpb.Message) bool {
	committed := func() uint64 {
		marks, _ := t.engine.logMarks(run.shard) // 0 with a stock log: the leader then goes by the engine's reports
		return marks.Commit
	}
	admitted := t.engine.backlogs.Admit(&run.intake.backlog, m, run.applied.Load, committed)
	if !admitted && run.intake.applyWarning.Due() {
		t.log.Warn("a follower takes no more entries until it has applied those it has: check this host's disk and CPU",
			event.Is("apply-behind"), zap.Uint64("shard", run.shard), zap.Uint64("applied", run.applied.Load()))
	}
	return admitted
}
