// Package fleetview holds one host's view of its fleet.
//
// A [Cache] keeps the newest known catalog, and an [AddressBook] keeps the hosts' addresses. A [Roster] combines the
// catalog with the other hosts' reports: it says which hosts are alive, which replica leads a shard, and which hosts
// have disk space. A [Client] reads and changes the catalog.
//
// The package does not use the Raft engine.
package fleetview

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/host/internal/health"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
)

// Peers is what the other hosts have reported; see [peer.Peers].
type Peers interface {
	Alive(hostID uint64) (bool, time.Duration)
	Answers(hostID uint64) bool
	Reported(hostID, shard uint64) (peer.ShardReport, bool)
	Relayed(hostID uint64) bool
	Signals(hostID uint64) health.Signals
	LowSpace(hostID uint64) bool
	SpareBytes(hostID uint64) (spare uint64, told bool)
	Headroom(hostID uint64) (bytes int64, told bool)
}

// Local is this host's running replicas.
type Local interface {
	// SelfReplica returns the id of this host's replica of a shard, while that replica runs.
	SelfReplica(shard uint64) (queue.ReplicaID, bool)
	// OwnLeader returns the leader that this host's replica knows; 0 if it knows none.
	OwnLeader(shard uint64) (leader queue.ReplicaID, term uint64)
	// HostOf returns the host of a replica that the engine has met.
	HostOf(shard uint64, replica queue.ReplicaID) (hostID uint64, ok bool)
}

// Disk is this host's disk.
type Disk interface {
	Spare() uint64
	IsLow() bool
	Headroom() int64
}

// Options are what a Roster uses beside its Cache.
type Options struct {
	Peers Peers
	Local Local
	Disk  Disk
	// Cold, if not nil, says whether idle shards stop, and returns the note of this host's stopped replica.
	Cold func(shard uint64) (own peer.ShardReport, on bool)
	// Silence is the time without a report after which a host counts as dead.
	Silence time.Duration
	// Stall is health.Judge.Stall.
	Stall time.Duration
	// Uptime is the time since this host was opened.
	Uptime func() time.Duration
}

// Roster answers questions about the fleet's hosts and replicas, and never waits for another host. Its answers may be
// late by a report. Safe for concurrent use.
type Roster struct {
	*Cache
	o       Options
	judge   health.Judge
	verdict atomic.Pointer[health.Verdict]
}

// New returns a roster in which all hosts are healthy.
func New(cache *Cache, o Options) *Roster {
	r := &Roster{Cache: cache, o: o, judge: health.Judge{Self: cache.Self(), Silence: o.Silence, Stall: o.Stall}}
	r.verdict.Store(&health.Verdict{})
	return r
}

// Uptime is the time since this host was opened.
func (r *Roster) Uptime() time.Duration { return r.o.Uptime() }

// Silence is the time without a report after which a host counts as dead.
func (r *Roster) Silence() time.Duration { return r.o.Silence }

// Alive says whether a host has reported or answered within the silence, and how long ago. This host is alive. That
// says only whether its reports are current: Condition says whether the host works.
func (r *Roster) Alive(hostID uint64) (alive bool, since time.Duration) {
	if hostID == r.Self() {
		return true, 0
	}
	return r.o.Peers.Alive(hostID)
}

// Reported returns another host's last report of its replica of a shard.
func (r *Roster) Reported(hostID, shard uint64) (peer.ShardReport, bool) {
	return r.o.Peers.Reported(hostID, shard)
}

// Leader returns the replica that leads a shard, and its host. This host's replica is asked first, and then the
// reports. A leader that has died stays until an election. A cold shard has the leader that a wake would give it.
func (r *Roster) Leader(shard uint64) (replica queue.ReplicaID, hostID, term uint64, ok bool) {
	replica, term = r.o.Local.OwnLeader(shard)
	if replica == 0 {
		replica, term = r.reportedLeader(shard)
	} else if r.stalled() { // The engine takes no news.
		if reported, later := r.reportedLeader(shard); later > term {
			replica, term = reported, later
		}
	}
	if replica == 0 {
		replica, term = r.coldLeader(shard, term)
	}
	if replica == 0 {
		return 0, 0, term, false
	}
	hostID, ok = r.HostOf(shard, replica)
	return replica, hostID, term, ok
}

// LastTerm returns the greatest term among this host's replica of a shard and the last reports of all its hosts.
func (r *Roster) LastTerm(shard uint64) uint64 {
	_, term := r.o.Local.OwnLeader(shard)
	if r.o.Cold != nil {
		own, _ := r.o.Cold(shard)
		term = max(term, own.Term)
	}
	p, _ := r.Placement(shard)
	for _, replica := range p.Replicas {
		report, _ := r.Reported(replica.HostID, shard)
		term = max(term, report.Term)
	}
	return term
}

// reportedLeader returns the leader of the greatest term among the reports of the shard's live hosts. A stalled host
// also takes the last leader of cold replicas, because the shard may have gone cold without its replica.
func (r *Roster) reportedLeader(shard uint64) (leader queue.ReplicaID, term uint64) {
	p, _ := r.Placement(shard)
	_, runs := r.o.Local.SelfReplica(shard)
	withCold := runs && r.stalled()
	for _, replica := range p.Replicas {
		report, ok := r.Reported(replica.HostID, shard)
		if alive, _ := r.Alive(replica.HostID); !ok || !alive || report.Leader == 0 || report.Cold && !withCold ||
			report.Term < term {
			continue
		}
		leader, term = queue.ReplicaID(report.Leader), report.Term
	}
	return leader, term
}

// HostOf returns the host of a replica.
func (r *Roster) HostOf(shard uint64, id queue.ReplicaID) (uint64, bool) {
	if p, ok := r.Placement(shard); ok {
		if replica, ok := p.Replica(id); ok {
			return replica.HostID, true
		}
	}
	return r.o.Local.HostOf(shard, id)
}

// Runs says whether a host is reachable and runs a replica.
func (r *Roster) Runs(shard uint64, id queue.ReplicaID, hostID uint64) bool {
	if hostID == r.Self() {
		own, ok := r.o.Local.SelfReplica(shard)
		return ok && own == id
	}
	report, ok := r.Reported(hostID, shard)
	c := r.Condition(hostID)
	return ok && c.Reachable() && c.Answers && report.Replica == uint64(id)
}

// FindHosts looks for the hosts that do not answer at their other addresses, until ctx ends. It calls afterRound once
// in each silence. A host's reports do not count as an answer, because that host may have found this host first. Each
// address gets three silences, and the list's address comes first after a start.
func (r *Roster) FindHosts(ctx context.Context, afterRound func()) {
	flipped := make(map[uint64]time.Time)
	ticker := time.NewTicker(r.o.Silence)
	defer ticker.Stop()
	for {
		for _, hostID := range r.Others() {
			direct := r.o.Peers.Answers(hostID) && !r.o.Peers.Relayed(hostID)
			if !direct && time.Since(flipped[hostID]) >= 3*r.o.Silence {
				flipped[hostID] = time.Now()
				r.Book().flip(hostID)
			}
		}
		afterRound()
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}
