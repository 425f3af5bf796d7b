package tracker

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/quarantine"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
)

// CopyTimeout is how long a full follower may make no progress on an awaited entry before it is out of sync.
const CopyTimeout = 300 * time.Millisecond

// Options are the parts that a Tracker uses.
type Options struct {
	Engine    *engine.Engine
	Peers     *peer.Peers
	Roster    *fleetview.Roster
	Standings *quarantine.Table
}

// New returns a tracker that knows no follower yet.
func New(e *env.Env, o Options) *Tracker {
	return &Tracker{Env: e, engine: o.Engine, peers: o.Peers, roster: o.Roster, standings: o.Standings}
}

// Tracker knows, for each shard that this host leads, which full followers are in sync and what they have on disk.
//
// A report proves index i in two cases. Either its term is the leader's and durable >= i: by Raft's log matching, the
// follower then has the leader's whole prefix. Or applied >= i: an applied entry is committed, and on that disk.
type Tracker struct {
	*env.Env
	engine    *engine.Engine
	peers     *peer.Peers
	roster    *fleetview.Roster
	standings *quarantine.Table

	// badLinksUntil is the uptime until which this host's own links count as bad, and suspectUntil the same for
	// links that may be bad.
	badLinksUntil, suspectUntil atomic.Int64
	// heardAt is the uptime at which the last Raft message has arrived, from any host.
	heardAt atomic.Int64

	mu     sync.Mutex
	shards map[uint64]*shardProgress
	// standingsOf is keyed by shard. A quarantined replica does not count as a copy, but entries are still held back
	// from the witness until that replica has them.
	standingsOf map[uint64]quarantine.Shard
	// silent holds the hosts that no longer report, or are cut off from Raft. Their replicas are out of sync even if no
	// entry waits for them.
	silent map[uint64]bool
	// slow holds the hosts that the health monitor finds slow. Only the catalog and queues with strict durability wait
	// for copies on them.
	slow map[uint64]bool
}

// firstReportWait is how long the leader of a new shard treats the followers that have not reported yet as in sync.
const firstReportWait = time.Second

// shardProgress is what the Tracker knows of one shard.
type shardProgress struct {
	replicas      map[uint64]*follower // by replica id, without this host's own
	expected      int                  // the number of full followers of a new shard
	expectedUntil time.Time            // until when their first reports are expected
	changed       chan struct{}        // is closed at the next report; nil if nobody waits
	witnessTerm   uint64               // the term of witnessIndex
	witnessIndex  uint64               // the last index that this host has sent to a witness in witnessTerm
}

// follower is the progress of one other full replica.
type follower struct {
	host      uint64
	report    peer.CopyReport
	at        time.Time // when the replica last made progress
	inSync    bool
	rejoin    uint64    // the index that it must reach to be in sync again; 0 if none is set yet
	askedAt   time.Time // when the field rejoin was set
	connected bool      // its host's stream of reports is open
}

func (t *Tracker) shardLocked(shard uint64) *shardProgress {
	s, ok := t.shards[shard]
	if !ok {
		s = &shardProgress{replicas: map[uint64]*follower{}}
		if t.shards == nil {
			t.shards = map[uint64]*shardProgress{}
		}
		t.shards[shard] = s
	}
	return s
}

func (s *shardProgress) signalLocked() {
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

func (s *shardProgress) waitLocked() <-chan struct{} {
	if s.changed == nil {
		s.changed = make(chan struct{})
	}
	return s.changed
}

// Expect announces how many full followers will soon report for a shard that has just started. For firstReportWait,
// publishes wait for them as if they were in sync.
func (t *Tracker) Expect(shard uint64, others int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.shardLocked(shard)
	s.expected, s.expectedUntil = others, time.Now().Add(firstReportWait)
}

// isNew reports whether first reports of a shard are still expected. The channel is closed at the next report.
func (t *Tracker) isNew(shard uint64) (bool, <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s, ok := t.shards[shard]
	if !ok {
		return false, nil // The replica has stopped.
	}
	return time.Now().Before(s.expectedUntil), s.waitLocked()
}

// OnReports records the reports that another host has sent by the peer API.
func (t *Tracker) OnReports(hostID uint64, reports []peer.CopyReport) {
	for _, r := range reports {
		// A report for a replica that does not run is ignored, because nothing would ever remove it.
		if run, ok := t.engine.Replica(r.Shard); ok {
			_, term := t.engine.OwnLeader(r.Shard)
			t.OnReport(hostID, r, term, run.Applied())
		}
	}
}

// OnReport records one follower's report. term and leaderApplied are those of this host's replica.
func (t *Tracker) OnReport(hostID uint64, r peer.CopyReport, term, leaderApplied uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.shardLocked(r.Shard)
	st, ok := s.replicas[r.Replica]
	if !ok {
		st = &follower{}
		s.replicas[r.Replica] = st
	}
	st.host, st.connected = hostID, true
	st.updateLocked(r, term, leaderApplied)
	s.signalLocked()
}

// onPiggyback records a report that came with a Raft message. It counts only while the stream of reports from that host
// is open, because the end of that stream is how a crash of the host is noticed.
func (t *Tracker) onPiggyback(r peer.CopyReport, term, leaderApplied uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s, ok := t.shards[r.Shard]
	if !ok {
		return
	}
	if st, ok := s.replicas[r.Replica]; ok && st.connected {
		st.updateLocked(r, term, leaderApplied)
		s.signalLocked()
	}
}

// updateLocked records a follower's report, and decides whether the follower is in sync again.
//
// Reports come both by the peer API and piggybacked on Raft messages, so an old report may arrive after a newer one. If
// r's term is not later than the stored report's, updateLocked therefore keeps the newer position of the log and the
// higher applied index. A report with term 0 always replaces the stored one. The follower sends term 0 to say that the
// entries in its log must not count as copies, for example while it receives a snapshot.
func (f *follower) updateLocked(r peer.CopyReport, term, leaderApplied uint64) {
	if was := f.report; r.Term != 0 && r.Term <= was.Term {
		if r.Term < was.Term || r.Durable < was.Durable {
			r.Term, r.Durable = was.Term, was.Durable
		}
		r.Applied = max(r.Applied, was.Applied)
	}
	// A report from a follower that is in sync counts as progress only if the follower's log has grown or ends in
	// another term. A follower that accepts no entries still sends reports. If those counted, it would stay in sync,
	// and the leader would keep holding entries back from the witness.
	now := time.Now()
	if !f.inSync || r.Term != f.report.Term || r.Durable > f.report.Durable {
		f.at = now
	}
	f.report = r
	if !f.inSync {
		// The follower is in sync again once it has applied the index f.rejoin. But a follower that took longer than
		// CopyTimeout to get there may lack many entries that were written meanwhile. If it counted as in sync, the
		// leader would send the witness nothing until the follower had those entries too, and every commit would wait.
		// So such a follower must first reach the leader's present applied index.
		slow := r.Applied >= f.rejoin && now.Sub(f.askedAt) > CopyTimeout && !covers(r, term, leaderApplied)
		if f.rejoin == 0 || slow {
			f.rejoin, f.askedAt = max(leaderApplied, 1), now
		}
		// The catalog's state is in memory and has no applied index, so its durable index counts.
		if f.inSync = r.Applied >= f.rejoin || r.Shard == catalog.ShardID && covers(r, term, f.rejoin); f.inSync {
			f.rejoin = 0
		}
	}
}

// OnDisconnect puts a host's replicas out of sync at once, because its connection has broken.
func (t *Tracker) OnDisconnect(hostID uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.shards {
		for _, st := range s.replicas {
			if st.host == hostID {
				if st.connected && time.Now().Before(s.expectedUntil) {
					s.expected-- // Publishes need not wait for this follower any longer.
				}
				st.inSync, st.connected, st.rejoin = false, false, 0
				st.report = peer.CopyReport{} // The host may come back with another disk.
			}
		}
		s.signalLocked()
	}
}

// Forget drops all that is known of a shard, for example because its replica on this host has stopped.
func (t *Tracker) Forget(shard uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s, ok := t.shards[shard]; ok {
		s.signalLocked()
		delete(t.shards, shard)
	}
}

// DropReplica forgets the reports of a replica that has left its shard.
func (t *Tracker) DropReplica(shard, replica uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s, ok := t.shards[shard]; ok {
		delete(s.replicas, replica)
		s.signalLocked()
	}
}

// SetStandings replaces the standings of all shards. A quarantined replica does not count as a copy.
//
// Entries are still held back from the witness until a quarantined replica has them, so that the replica can lead once
// its quarantine is lifted.
func (t *Tracker) SetStandings(table map[uint64]quarantine.Shard) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.standingsOf = table
}

// SetSilentHosts replaces the set of hosts that were heard once, and are now silent or cut off from Raft.
func (t *Tracker) SetSilentHosts(hosts map[uint64]bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.silent = hosts
}

// SetSlowHosts replaces the set of hosts that the health monitor finds slow.
func (t *Tracker) SetSlowHosts(hosts map[uint64]bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if maps.Equal(hosts, t.slow) {
		return
	}
	t.slow = hosts
	for _, s := range t.shards {
		s.signalLocked()
	}
}

// skippedLocked returns the hosts for whose copies a shard does not wait. A slow follower would otherwise cost each
// publish more than a dead one does.
func (t *Tracker) skippedLocked(shard uint64) map[uint64]bool {
	if len(t.slow) == 0 {
		return nil
	}
	if options, ok := t.roster.Catalog().OptionsOf(shard); !ok || options.Durability == queue.DurabilityStrict {
		return nil
	}
	return t.slow
}

// covers reports whether a follower's report proves that it has the leader's entry at an index. term is the leader's.
func covers(r peer.CopyReport, term, index uint64) bool {
	return r.Term == term && r.Durable >= index || r.Applied >= index
}

// count returns how many followers have the entry at index on disk (have), and how many lack it but are in sync (may).
// The returned channel is closed at the next report.
//
// If synced is false, count leaves quarantined followers out. It also includes in may the followers whose first report
// is still expected (see Expect). If synced is true, it does neither.
func (t *Tracker) count(shard, term, index uint64, synced bool) (have, may int, changed <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.shardLocked(shard)
	var barred quarantine.Shard
	if !synced {
		barred = t.standingsOf[shard]
	}
	have, may = s.countLocked(term, index, barred, t.skippedLocked(shard))
	if !synced && time.Now().Before(s.expectedUntil) {
		may = max(may, s.expected-have)
	}
	return have, may, s.waitLocked()
}

func (s *shardProgress) countLocked(
	term, index uint64, barred quarantine.Shard, skipped map[uint64]bool,
) (have, may int) {
	for id, st := range s.replicas {
		switch {
		case barred.Of(queue.ReplicaID(id)).Quarantined:
		case st.connected && covers(st.report, term, index):
			have++
		case st.inSync && !skipped[st.host]:
			may++
		}
	}
	return have, may
}

// expire marks a follower as out of sync if it lacks the entry at index and has made no progress for CopyTimeout. The
// argument since is when the caller began to wait for that entry. Time before that does not count.
func (t *Tracker) expire(shard, term, index uint64, since time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.shardLocked(shard)
	for _, st := range s.replicas {
		progress := st.at
		if since.After(progress) {
			progress = since
		}
		if st.inSync && !covers(st.report, term, index) && time.Since(progress) >= CopyTimeout {
			st.inSync, st.rejoin = false, 0
		}
	}
	s.signalLocked()
}

// followersInSync counts the full followers that could lead if this host were lost: they are in sync, and have every
// entry that the witness has. A follower that was away counts again once it has the entries that went to the witness
// during its absence.
func (t *Tracker) followersInSync(shard uint64) (n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s, ok := t.shards[shard]; ok {
		for id, st := range s.replicas {
			barred := t.standingsOf[shard].Of(queue.ReplicaID(id)).Quarantined
			if st.inSync && !barred && !t.silent[st.host] && covers(st.report, s.witnessTerm, s.witnessIndex) {
				n++
			}
		}
	}
	return n
}

// IsInSync reports whether a full follower is connected and in sync.
func (t *Tracker) IsInSync(shard, replica uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	s, ok := t.shards[shard]
	return ok && s.replicas[replica] != nil && s.replicas[replica].connected && s.replicas[replica].inSync
}

// FollowersNeeded returns how many followers the leader needs for a quorum. The leader sends a new entry to that many
// followers at once, and may send it to the others later.
//
// The result 0 means that all followers must get the entry at once. That applies to the catalog, to a shard with a
// replica that is not a full voter, and to a shard with a quarantined, disputed or unproven replica.
func (t *Tracker) FollowersNeeded(shard uint64) int {
	p, _ := t.roster.Placement(shard)
	voters := 0
	for _, r := range p.Replicas {
		switch {
		case r.State > catalog.ReplicaLost:
		case !fleetview.IsFullVoter(r):
			return 0
		default:
			voters++
		}
	}
	if shard == catalog.ShardID || len(t.standings.Of(shard)) > 0 {
		return 0
	}
	return voters / 2
}
