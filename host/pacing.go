package host

import (
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/flow"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/queue"
)

// newSender makes the flow control of this host's leaders. The engine's settings must have been applied.
func (h *RaftHost) newSender() *flow.Sender {
	return flow.NewSender(flow.Options{
		Log:          engineLogs{h},
		IsFull:       h.isFull,
		Heartbeat:    time.Duration(h.cfg.HeartbeatTicks) * h.cfg.RTT,
		WindowPieces: int(engineReceiveQueue / 4),
		FarBehind:    h.cfg.SnapshotEntries / 8, // half of what a cut keeps
	})
}

// isFull says whether the catalog knows a replica, and not as a witness.
func (h *RaftHost) isFull(shard, replica uint64) bool {
	p, _ := h.Catalog().Placement(shard)
	r, ok := p.Replica(queue.ReplicaID(replica))
	return ok && r.Birth != catalog.BirthWitness
}

// engineLogs implements flow.Log.
type engineLogs struct{ h *RaftHost }

func (l engineLogs) Term(shard, replica, index uint64) (term uint64, err error) {
	err = l.read(shard, replica, func(r dragonboat.ReadonlyLogReader) error {
		term, err = r.Term(index)
		return err
	})
	return term, err
}

func (l engineLogs) Entries(shard, replica, first, last, maxBytes uint64) (entries []raftpb.Entry, err error) {
	err = l.read(shard, replica, func(r dragonboat.ReadonlyLogReader) error {
		if _, saved := r.GetRange(); saved >= first { // a lone voter commits an entry before it is saved
			entries, err = r.Entries(first, min(last, saved)+1, maxBytes)
			return err
		}
		return dragonboat.ErrInvalidRange
	})
	return entries, err
}

func (l engineLogs) read(shard, replica uint64, f func(dragonboat.ReadonlyLogReader) error) error {
	if !l.h.gate.enter() {
		return task.ShuttingDown()
	}
	defer l.h.gate.leave()
	r, err := l.h.nodeHost.GetLogReader(shard)
	if err != nil {
		return err
	}
	if id, _ := l.h.SelfReplica(shard); uint64(id) != replica {
		return notReplica(shard)
	}
	return f(r)
}

// paceMessages drops the arriving messages that the engine must not get.
func (h *RaftHost) paceMessages(next raftio.MessageHandler) raftio.MessageHandler {
	return func(batch raftpb.MessageBatch) {
		if !h.admitBatch(batch) {
			return
		}
		kept := batch.Requests[:0]
		for i := range batch.Requests {
			if m := &batch.Requests[i]; h.fitsLog(m) && h.outbound.hears(m) && h.sender.Received(m) && h.takesEntries(m) {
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
func (h *RaftHost) takesEntries(m *raftpb.Message) bool {
	if m.Type != raftpb.Replicate || m.ShardID == catalog.ShardID {
		return true
	}
	v, _ := h.replicas.Load(m.ShardID)
	run, ok := v.(*running)
	if !ok || run.witness || uint64(run.id) != m.To {
		return true
	}
	return h.hasRoomFor(run, m) && h.hasMemoryFor(run, m)
}

// bulkBytes is the size from which a message of committed entries counts as catching up.
const bulkBytes = 64 << 10

// hasRoomFor keeps the entries that a replica has missed from filling the disk. New entries need no such test: the
// leader refuses publishes while this disk is nearly full.
func (h *RaftHost) hasRoomFor(run *running, m *raftpb.Message) bool {
	bytes := run.intake.refused.Load()
	if bytes == 0 && lastOf(m) <= m.Commit {
		bytes = raftpb.GetEntrySliceSize(m.Entries)
	}
	if bytes < bulkBytes {
		return true
	}
	err := h.disk.CatchUp(bytes)
	if err == nil {
		run.intake.refused.Store(0)
		return true
	}
	run.intake.refused.Store(bytes)
	if run.intake.roomWarning.Due() {
		h.log.Warn("a replica has no room for the entries that it has missed, and waits",
			event.Is("no-room"), zap.Uint64("shard", run.shard), zap.Error(err))
	}
	return false
}

// hasMemoryFor bounds what waits for a follower's apply.
func (h *RaftHost) hasMemoryFor(run *running, m *raftpb.Message) bool {
	committed := func() uint64 {
		marks, _ := h.LogMarks(run.shard) // 0 with a stock log: the leader then goes by the engine's reports
		return marks.Commit
	}
	admitted := run.intake.backlog.Admit(m, run.applied.Load(), committed)
	if !admitted && run.intake.applyWarning.Due() {
		h.log.Warn("a follower takes no more entries until it has applied those it has: check this host's disk and CPU",
			event.Is("apply-behind"), zap.Uint64("shard", run.shard), zap.Uint64("applied", run.applied.Load()))
	}
	return admitted
}
