package coldstart

import (
	"context"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/cold"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/internal/tracker"
	"github.com/tierq/tierq/host/peer"
)

// elect delivers the buffered messages to a replica that has just started, and lets it campaign if no other replica is
// about to lead. It then waits until a leader has committed an entry of its own term, because only such a leader
// answers reads.
func (w *Waker) elect(ctx context.Context, p catalog.Placement, run *engine.Replica, note cold.Note, k *wake) {
	log := w.engine.RaftLog()
	term := max(log.Term(p.Shard, uint64(run.ID)), engine.BootstrapTerm)
	if run.Witness {
		return
	}
	w.expectCopies(p, run, note)
	held := w.release(k, false)
	campaigns := note.Cold || term == engine.BootstrapTerm && k.cause == byCall || w.onlyColdOthers(p, run)
	for i := range held {
		m := &held[i].Requests[0]
		campaigns = campaigns && !yieldsTo(m, term, run)
		if m.Type == raftpb.RequestVote { // The request moves the replica to its term.
			term = max(term, m.Term)
		}
	}
	for began := time.Now(); time.Since(began) < electWithin && ctx.Err() == nil; {
		leader, leaderTerm := w.engine.OwnLeader(p.Shard)
		marks, runs := w.engine.LogMarks(p.Shard)
		if index, lastTerm := run.LastEntry(); !runs || leader != 0 && lastTerm == leaderTerm && marks.Commit >= index {
			return
		}
		// The campaign is repeated, because the engine ignores it until the replica has replayed its log. It has no
		// effect in a later term.
		if campaigns && leader == 0 && log.Term(p.Shard, uint64(run.ID)) <= term {
			w.engine.Campaign(p, run, term)
		}
		task.Pause(ctx, electPoll+time.Since(began)/8)
	}
}

// yieldsTo reports whether a message shows that the replica need not campaign: it comes from a leader, or from a
// candidate that the replica will vote for.
//
// A lagging replica that campaigned anyway would depose a live leader.
func yieldsTo(m *raftpb.Message, term uint64, run *engine.Replica) bool {
	if !asksForVote(m) {
		return m.Term >= term && (m.Type == raftpb.Heartbeat || m.Type == raftpb.Replicate)
	}
	var own peer.ShardReport
	own.LastIndex, own.LastTerm = run.LastEntry()
	candidate := peer.ShardReport{LastIndex: m.LogIndex, LastTerm: m.LogTerm}
	return m.Term > term && fleetview.CompareLogs(candidate, own) >= 0
}

func asksForVote(m *raftpb.Message) bool {
	return m.Type == raftpb.RequestVote || m.Type == raftpb.RequestPreVote
}

// onlyColdOthers reports whether some other full replica is known to be cold, and none is known to run.
func (w *Waker) onlyColdOthers(p catalog.Placement, run *engine.Replica) (some bool) {
	for _, r := range p.Replicas {
		report, ok := w.roster.Reported(r.HostID, p.Shard)
		if !ok || r.ID == run.ID || r.Birth == catalog.BirthWitness || !w.roster.Up(r.HostID) {
			continue
		}
		if some = report.Cold; !some {
			break
		}
	}
	return some
}

// expectCopies runs when a cold replica has started. It tells the tracker that each other reachable full voter is in
// sync if that voter has reported a log at least as recent as this replica's summary.
//
// The shard thus keeps two copies from its first new entry on. A publish waits until those voters have its entry, and
// the transport holds the entry back from the witness for the same time.
func (w *Waker) expectCopies(p catalog.Placement, run *engine.Replica, note cold.Note) {
	if !note.Cold || !tracker.ReportsCopies(run) {
		return
	}
	level := 0
	for _, r := range p.Replicas {
		got, ok := w.roster.Reported(r.HostID, p.Shard)
		if ok && r.ID != run.ID && fleetview.IsFullVoter(r) && got.Replica == uint64(r.ID) &&
			w.roster.Reachable(r.HostID) && fleetview.CompareLogs(got, note.ShardReport) >= 0 {
			level++
			w.tracker.OnReport(r.HostID, peer.CopyReport{
				Shard: p.Shard, Replica: got.Replica, Durable: note.LastIndex, Term: note.LastTerm,
				Applied: note.Applied,
			}, note.Term, note.Applied)
		}
	}
	w.tracker.Expect(p.Shard, level)
}
