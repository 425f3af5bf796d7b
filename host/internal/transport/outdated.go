package transport

import (
	"fmt"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/task"
)

// admitBatch waits until the sender has had the chance to find this directory outdated, and says whether the engine
// may get the batch.
func (f *Factory) admitBatch(batch raftpb.MessageBatch) bool {
	from, err := engine.ParseTarget(batch.SourceAddress)
	isPulse := len(batch.Requests) == 1 && batch.Requests[0].Type == raftpb.Ping
	for err == nil && !f.lineage.Gate.Admits(from, time.Now()) && !isPulse && f.roster.FleetName() != "" &&
		!f.Tasks.Stopped() {
		task.Pause(f.Tasks.Context(), gatePoll)
	}
	return f.lineage.Outdated() == ""
}

// fitsLog is false for a heartbeat that commits beyond the replica's log, at which the engine would panic. A leader
// commits only up to what this replica has acknowledged, and a committed entry is never replaced. So the log has lost
// entries. The engine limits the commit of every other message by itself.
func (f *Factory) fitsLog(m *raftpb.Message) bool {
	l := f.engine.RaftLog()
	if m.Type != raftpb.Heartbeat || m.Commit == 0 || l == nil {
		return true
	}
	if run, ok := f.engine.Replica(m.ShardID); ok {
		if run := run; uint64(run.ID) == m.To && m.Commit <= run.Applied() {
			return true // without the log's lock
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

// gatePoll is how often a batch that waits at the start gate asks again.
const gatePoll = 5 * time.Millisecond
