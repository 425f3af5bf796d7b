package transport

import (
	"fmt"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/task"
)

// admitBatch reports whether the engine may get a batch, which it may not if this data directory is outdated. Only
// another host can tell that, so admitBatch first waits until the sender's host has had the chance to say how far it
// has seen this host's log get.
func (f *Factory) admitBatch(batch raftpb.MessageBatch) bool {
	from, err := engine.ParseTarget(batch.SourceAddress)
	isPulse := len(batch.Requests) == 1 && batch.Requests[0].Type == raftpb.Ping
	for err == nil && !f.lineage.Gate.Admits(from, time.Now()) && !isPulse && f.roster.FleetName() != "" &&
		!f.Tasks.Stopped() {
		task.Pause(f.Tasks.Context(), gatePoll)
	}
	return f.lineage.Outdated() == ""
}

// fitsLog returns false for a heartbeat whose commit index lies beyond the replica's log, at which dragonboat would
// panic. A leader commits only up to what this replica has acknowledged, and a committed entry is never replaced. So
// the log has lost entries, and fitsLog marks the directory as outdated. Dragonboat itself limits the commit index of
// every other message.
func (f *Factory) fitsLog(m *raftpb.Message) bool {
	l := f.engine.RaftLog()
	if m.Type != raftpb.Heartbeat || m.Commit == 0 || l == nil {
		return true
	}
	if run, ok := f.engine.Replica(m.ShardID); ok {
		if run := run; uint64(run.ID) == m.To && m.Commit <= run.Applied() {
			return true // This common case needs no lock of the log.
		}
	}
	marks, known := l.Marks(m.ShardID, m.To)
	last := max(marks.Last, marks.SnapshotIndex)
	if m.Commit <= last {
		return true
	}
	if rec := f.journal.Get(datadir.ReplicaKey{Shard: m.ShardID, Replica: m.To}); known && !rec.Lost && !rec.Removing {
		f.lineage.Condemn(fmt.Sprintf("its replica of shard %d has acknowledged entry %d, and its log ends at %d",
			m.ShardID, m.Commit, last))
	}
	return false
}

// gatePoll is how often admitBatch checks again whether a waiting batch may go to the engine.
const gatePoll = 5 * time.Millisecond
