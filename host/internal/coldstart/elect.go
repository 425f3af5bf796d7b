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

// elect gives a started replica its held messages, lets it campaign if no other replica will lead, and waits until a
// leader has committed an entry. Such a leader answers reads.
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
		// The engine ignores the message until the replica has gone through its log, and from the next term on.
		if campaigns && leader == 0 && log.Term(p.Shard, uint64(run.ID)) <= term {
			w.engine.Campaign(p, run, term)
		}
		task.Pause(ctx, electPoll+time.Since(began)/8)
	}
}

// yieldsTo says whether a message comes from a leader, or from a candidate that the replica will vote for.
func yieldsTo(m *raftpb.Message, term uint64, run *engine.Replica) bool {
	if !asksForVote(m) {
		return m.Term >= term && (m.Type == raftpb.Heartbeat || m.Type == raftpb.Replicate)
	}
	var own peer.ShardReport
	own.LastIndex, own.LastTerm = run.LastEntry()
	return m.Term > term && fleetview.CompareLogs(peer.ShardReport{LastIndex: m.LogIndex, LastTerm: m.LogTerm}, own) >= 0
}

func asksForVote(m *raftpb.Message) bool {
	return m.Type == raftpb.RequestVote || m.Type == raftpb.RequestPreVote
}

// onlyColdOthers says whether some other replica is known to be cold, and none that could lead is known to run.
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

// expectCopies takes the replicas that stopped at the same entry to be in sync. The witness then waits for them from
// the first entry on, and so do the answers to publishes.
func (w *Waker) expectCopies(p catalog.Placement, run *engine.Replica, note cold.Note) {
	if !note.Cold || !tracker.ReportsCopies(run) {
		return
	}
	level := 0
	for _, r := range p.Replicas {
		got, ok := w.roster.Reported(r.HostID, p.Shard)
		if ok && r.ID != run.ID && fleetview.IsFullVoter(r) && got.Replica == uint64(r.ID) && w.roster.Reachable(r.HostID) &&
			fleetview.CompareLogs(got, note.ShardReport) >= 0 {
			level++
			w.tracker.OnReport(r.HostID, peer.CopyReport{
				Shard: p.Shard, Replica: got.Replica, Durable: note.LastIndex, Term: note.LastTerm, Applied: note.Applied,
			}, note.Term, note.Applied)
		}
	}
	w.tracker.Expect(p.Shard, level)
}
