package fleetview

import (
	"cmp"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
)

// MayElect says whether a majority of a shard's voters is up.
func (r *Roster) MayElect(p catalog.Placement) bool {
	return p.Majority(func(v catalog.Replica) bool { return r.Up(v.HostID) })
}

// CompareLogs orders two replicas by the ends of their logs, as an election does.
func CompareLogs(a, b peer.ShardReport) int {
	return cmp.Or(cmp.Compare(a.LastTerm, b.LastTerm), cmp.Compare(a.LastIndex, b.LastIndex))
}

// coldLeader returns the replica that would lead a cold shard after a wake, and the shard's last term. That is the
// last leader, unless its host is down, sick or takes no calls. The replica is 0 if the shard runs, or if no replica
// could win.
func (r *Roster) coldLeader(shard, knownTerm uint64) (leader queue.ReplicaID, term uint64) {
	if r.o.Cold == nil {
		return 0, knownTerm
	}
	own, on := r.o.Cold(shard)
	p, _ := r.Placement(shard)
	if _, runs := r.o.Local.SelfReplica(shard); !on || runs || p.QueueID == 0 || p.Deleted {
		return 0, knownTerm
	}
	noteOf := func(v catalog.Replica) peer.ShardReport {
		if v.HostID == r.Self() {
			return own
		}
		report, _ := r.Reported(v.HostID, shard)
		return report
	}
	mayLead := func(v catalog.Replica) bool { return v.Birth != catalog.BirthWitness && v.Votes() && r.Up(v.HostID) }
	var best peer.ShardReport
	var bestIsCut bool
	for _, v := range r.Catalog().Turns(shard, mayLead) {
		note := noteOf(v)
		order, cut := CompareLogs(note, best), r.PeerCut(v.HostID) || r.Verdict().Of(v.HostID).Sick()
		// Standbys have the last turns, and do not keep a shard that they have led.
		preferred := !cut && (bestIsCut || note.Leader == uint64(v.ID) && !r.Catalog().Standby(v.HostID))
		if leader == 0 || order > 0 || order == 0 && preferred {
			leader, best, bestIsCut = v.ID, note, cut
		}
		if note.Replica != 0 && !note.Cold {
			return 0, note.Term // an election is under way
		}
	}
	wins := p.Majority(func(v catalog.Replica) bool {
		return r.Up(v.HostID) && (best.Replica == 0 || CompareLogs(noteOf(v), best) <= 0)
	})
	if !wins {
		return 0, best.Term
	}
	return leader, best.Term
}

// IsFullVoter says whether a replica stores messages, votes, and has not left its shard.
func IsFullVoter(r catalog.Replica) bool {
	return r.Birth != catalog.BirthWitness && r.Votes() && !r.State.Gone()
}
