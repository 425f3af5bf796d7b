package tracker

import (
	"sync/atomic"

	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
)

// reporting holds, in each replica, whether and how that replica reports its durable index.
var reporting = engine.NewSlot[reportState]()

// reportState says whether and how one replica reports its durable index.
type reportState struct {
	// hasWitness is set if the shard has had a witness at any time since the replica started.
	hasWitness atomic.Bool
	// counting is set while the shard has a quarantined replica. Copies are then reported even without a witness.
	counting atomic.Bool
	// noCopy makes a quarantined replica report that it has no entries. Its leader's host runs a version that does not
	// know quarantines, and would otherwise count the replica as a copy.
	noCopy atomic.Bool
	// piggybackLeader is the last leader whose messages have shown that it reads the piggyback.
	piggybackLeader atomic.Uint64
}

// ReportOwn tells the leader's host what this host's full replica has on disk. It must not block, because it is called
// by the goroutines that write the Raft log and that apply entries.
func (t *Tracker) ReportOwn(run *engine.Replica) {
	if !ReportsCopies(run) {
		return
	}
	leader, _ := t.engine.OwnLeader(run.Shard)
	t.ReportOwnTo(run, leader)
}

// ReportOwnTo is like ReportOwn, but reports to the given leader. It is for a leader that an event of the engine has
// just announced, and that Engine.OwnLeader may not return yet.
func (t *Tracker) ReportOwnTo(run *engine.Replica, leader queue.ReplicaID) {
	if !ReportsCopies(run) || leader == 0 || leader == run.ID {
		return
	}
	if host, ok := t.roster.HostOf(run.Shard, leader); ok && host != t.HostID {
		t.peers.ReportCopy(host, copyReport(run), readsPiggyback(run, leader))
	}
}

// ReportsFor returns the durable index of each follower on this host whose leader is on the given host and needs it.
func (t *Tracker) ReportsFor(hostID uint64) []peer.CopyReport {
	var out []peer.CopyReport
	for run := range t.engine.Replicas() {
		if !ReportsCopies(run) {
			continue
		}
		leader, _ := t.engine.OwnLeader(run.Shard)
		if host, ok := t.roster.HostOf(run.Shard, leader); ok && leader != 0 && leader != run.ID && host == hostID {
			out = append(out, copyReport(run))
		}
	}
	return out
}

// ReportsCopies reports whether a replica's leader needs to know the replica's durable index.
func ReportsCopies(run *engine.Replica) bool {
	r := reporting.Of(run)
	return !run.Witness && (r.hasWitness.Load() || r.counting.Load())
}

// copyReport returns a replica's durable and applied index. While a received snapshot is not installed yet, the durable
// index is 0, because the log then covers entries whose data are not in the store.
func copyReport(r *engine.Replica) peer.CopyReport {
	if reporting.Of(r).noCopy.Load() {
		return peer.CopyReport{Shard: r.Shard, Replica: uint64(r.ID)}
	}
	out := peer.CopyReport{Shard: r.Shard, Replica: uint64(r.ID), Applied: r.Applied()}
	out.Durable, out.Term = r.LastEntry()
	// The applied index alone is not enough: a snapshot may end in changes of membership, which the state machine does
	// not count as applied.
	if max(out.Applied, r.Recovered()) < r.Received() {
		out.Durable, out.Term = 0, 0
	}
	return out
}
