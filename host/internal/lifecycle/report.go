package lifecycle

import (
	"fmt"

	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
)

// OnLastEntry is called by the Raft log after each durable save. It records the entry, and reports it to the leader.
func (r *Runner) OnLastEntry(shard, replica, index, term uint64) {
	if run, ok := r.engine.Replica(shard); ok {
		run.OnSaved(index, term)
		r.tracker.ReportOwn(run)
	}
	if r.cfg.OnLastEntry != nil {
		r.cfg.OnLastEntry(shard, queue.ReplicaID(replica), queue.Index(index), term)
	}
}

// loadLastEntry reads a restarted replica's last durable entry from the log. In a shard without writes, no save would
// ever report it.
func (r *Runner) loadLastEntry(run *engine.Replica) error {
	l := r.engine.RaftLog()
	if l == nil || run.Witness { // Dragonboat's own logs cannot be asked, and a witness does not count as a copy.
		return nil
	}
	index, term, err := l.LastEntry(run.Shard, uint64(run.ID))
	if err != nil {
		return fmt.Errorf("read the last entry of shard %d: %w", run.Shard, err)
	}
	run.OnSaved(index, term)
	return nil
}

// Reports returns the Report of every running replica.
func (r *Runner) Reports() []peer.ShardReport {
	out := make([]peer.ShardReport, 0, r.engine.Count())
	for run := range r.engine.Replicas() {
		out = append(out, r.Report(run))
	}
	return out
}

// Report returns what this host tells the other hosts about one running replica: its leader, its indexes and its usage.
func (r *Runner) Report(run *engine.Replica) peer.ShardReport {
	leader, term := r.engine.OwnLeader(run.Shard)
	report := peer.ShardReport{Shard: run.Shard, Replica: uint64(run.ID), Leader: uint64(leader), Term: term}
	report.Hidden = run.Withheld() && r.standings.Hides(run.Shard, run.ID)
	if leader == run.ID {
		report.FirstIndex = r.standings.FirstInDispute(run.Shard)
	}
	if u, ok := run.Usage(); ok {
		report.Applied, report.StoredBytes = uint64(u.Applied), u.Bytes
		report.OverheadBytes, report.UnmatchedBytes, report.Groups = u.OverheadBytes, u.UnmatchedBytes, u.Groups
	}
	report.LastIndex, report.LastTerm = run.LastEntry()
	report.Rest, report.Starved = run.Rest(), run.Starved()
	return report
}
