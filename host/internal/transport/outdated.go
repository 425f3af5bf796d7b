package transport

import (
	"fmt"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/task"
)

// admitBatch reports whether a batch of arriving messages may go to the engine. It returns false if this host's data
// directory is an outdated copy.
//
// Only another host can detect such a copy, because it remembers how far this host's Raft log had advanced. admitBatch
// therefore first waits until the sender's host has had the chance to report that position.
func (f *Factory) admitBatch(batch raftpb.MessageBatch) bool {
	from, err := engine.ParseTarget(batch.SourceAddress)
	isPulse := len(batch.Requests) == 1 && batch.Requests[0].Type == raftpb.Ping
	for err == nil && !f.lineage.Gate.Admits(from, time.Now()) && !isPulse && f.roster.FleetName() != "" &&
		!f.Tasks.Stopped() {
		task.Pause(f.Tasks.Context(), gatePoll)
	}
	return f.lineage.Outdated() == ""
}

// fitsLog returns false for a heartbeat whose commit index lies beyond the end of the replica's log. Dragonboat would
// panic at such a heartbeat. For every other kind of message, dragonboat limits the commit index itself.
//
// The commit index in a heartbeat never exceeds what this replica has acknowledged, and Raft never replaces a committed
// entry. Such a heartbeat therefore proves that the log has lost entries. fitsLog then marks the data directory as
// outdated, unless the replica is unknown to the log, already lost, or being removed.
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
