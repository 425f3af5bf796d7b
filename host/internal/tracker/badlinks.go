package tracker

import (
	"slices"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/fleetview"
)

// A leader normally goes on with the witness when its full follower stalls. If the stall comes from the leader's own
// links, that is the wrong choice: the witness gets ahead of the healthy follower, which then cannot replace the
// leader. This file keeps such a leader from committing without that follower (DESIGN.md#a-leader-with-bad-links).

const (
	// lossyStall is how long a connection that loses packets can stall before it is replaced. A host behind such links
	// cannot tell a dead host from a stalled connection any sooner, nor a recovery from a lack of news.
	lossyStall = 5 * time.Second
	// verdictTime is how long the health monitor takes to find that a host's links lose packets or are cut.
	verdictTime = 3 * time.Second
	// suspectSilence is how long a host may get no Raft message at all before its links are suspect. It is shorter than
	// CopyTimeout, so a cut is suspected before the follower counts as out of sync.
	suspectSilence = CopyTimeout * 5 / 6
)

// NoteBadLinks records that the health monitor finds this host's own links slow, lossy or cut just now.
func (t *Tracker) NoteBadLinks() { t.badLinksUntil.Store(int64(t.Tasks.Uptime() + lossyStall)) }

// NoteLossToWitness records that a packet to a witness has just been lost. If a follower stalls at the same time, the
// fault may lie with this host's links, although the health monitor has not found that yet.
func (t *Tracker) NoteLossToWitness() { t.suspectUntil.Store(int64(t.Tasks.Uptime() + verdictTime)) }

// AwaitsSuccessor reports whether the entries up to an index must be kept from the witness, because this host's links
// are bad, and a follower that could take over lacks the entries. waited is how long they have been kept.
func (t *Tracker) AwaitsSuccessor(shard, term, index uint64, waited time.Duration) bool {
	lasts := func(until int64) bool { return until != 0 && int64(t.Tasks.Uptime()) < until }
	heardAt := time.Duration(t.heardAt.Load())
	hearsNobody := heardAt != 0 && t.Tasks.Uptime()-heardAt >= suspectSilence
	bad, suspect := lasts(t.badLinksUntil.Load()), (hearsNobody || lasts(t.suspectUntil.Load())) && waited < verdictTime
	if !bad && !suspect {
		return false
	}
	p, _ := t.roster.Placement(shard)
	return slices.ContainsFunc(p.Replicas, func(r catalog.Replica) bool {
		id, sender := uint64(r.ID), t.engine.Sender()
		if r.HostID == t.HostID || !t.maySucceed(shard, r) || sender.Has(shard, id, term, index) {
			return false
		}
		// The wait keeps the follower electable if the witness is not ahead yet. Otherwise the wait only helps the
		// follower to catch up, which is worth it if the links are known to be bad, and are not cut.
		// The sender forgets a follower's progress with its connection, so the follower's own report counts too.
		atWitness := t.witnessIndex(shard, term)
		return sender.Has(shard, id, term, atWitness) || t.hasReported(shard, id, term, atWitness) ||
			bad && !t.roster.Verdict().RaftCut(t.HostID, r.HostID)
	})
}

// maySucceed reports whether a follower could lead once it has the newest entries, and can get them soon.
func (t *Tracker) maySucceed(shard uint64, r catalog.Replica) bool {
	_, runs := t.peers.Reported(r.HostID, shard)
	return runs && fleetview.IsFullVoter(r) && !t.roster.Condition(r.HostID).Sick() &&
		t.roster.Absent(r.HostID) < lossyStall && !t.peers.Ended(r.HostID) && !t.standings.Withholds(shard, r.ID) &&
		!t.engine.Sender().FarBehind(shard, uint64(r.ID))
}

// witnessIndex returns the last index that this host has sent to the witness in a term.
func (t *Tracker) witnessIndex(shard, term uint64) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s, ok := t.shards[shard]; ok && s.witnessTerm == term {
		return s.witnessIndex
	}
	return 0
}

// hasReported reports whether a follower's last report proves that it has the entries up to an index.
func (t *Tracker) hasReported(shard, replica, term, index uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.shards[shard]
	return s != nil && s.replicas[replica] != nil && covers(s.replicas[replica].report, term, index)
}
