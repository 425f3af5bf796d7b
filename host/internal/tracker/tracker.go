package tracker

import (
	"maps"
	"sync"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/quarantine"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
)

// CopyTimeout is how long a full replica may make no progress on an entry that waits for it before it is no more in
// sync.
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

// Tracker is what the hosts of this host's shards told about their full replicas' disks (G1). A shard of two full
// replicas and a witness commits when the leader and the witness have an entry, so whether a second disk holds the
// bodies must be told by the other full replica.
//
// A report counts for index i if its term is the leader's and durable >= i: by Raft's log matching the whole prefix is
// then the leader's. Else only if applied >= i: what is applied is committed, and on that disk.
type Tracker struct {
	*env.Env
	engine    *engine.Engine
	peers     *peer.Peers
	roster    *fleetview.Roster
	standings *quarantine.Table

	mu          sync.Mutex
	shards      map[uint64]*shardProgress
	standingsOf map[uint64]quarantine.Shard // a quarantined replica is no copy, but the witness still waits for it
	silent      map[uint64]bool             // hosts; in an idle shard no waiting entry puts their replicas out of sync
	slow        map[uint64]bool             // hosts; only strict queues and the catalog wait for them
}

// firstReportWait is how long after the start of a new shard here its other full replicas are expected to tell of themselves for the first time.
const firstReportWait = time.Second

type shardProgress struct {
	replicas      map[uint64]*follower // by replica id, without this host's own
	expected      int                  // the other full replicas of a new shard
	expectedUntil time.Time            // they are expected
	changed       chan struct{}        // closed at the next report; nil: nobody waits for it
	witnessTerm   uint64               // the term of told
	witnessIndex  uint64               // the last index that a witness was sent by this host in toldTerm
}

// follower is one other full replica.
type follower struct {
	host      uint64
	report    peer.CopyReport
	at        time.Time // of the last progress
	inSync    bool
	rejoin    uint64    // the index that it must have to be in sync again; 0: not asked yet
	askedAt   time.Time // when rejoin was set
	connected bool      // its host's stream is open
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

// Expect says that a shard is new, and how many other full replicas it has.
func (t *Tracker) Expect(shard uint64, others int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.shardLocked(shard)
	s.expected, s.expectedUntil = others, time.Now().Add(firstReportWait)
}

// isNew says whether a shard is new here, and what to wait for.
func (t *Tracker) isNew(shard uint64) (bool, <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s, ok := t.shards[shard]
	if !ok {
		return false, nil // it has stopped
	}
	return time.Now().Before(s.expectedUntil), s.waitLocked()
}

// OnReports takes what another host's replicas have on disk.
func (t *Tracker) OnReports(hostID uint64, reports []peer.CopyReport) {
	for _, r := range reports {
		if run, ok := t.engine.Replica(r.Shard); ok { // else nothing would ever drop the report
			_, term := t.engine.OwnLeader(r.Shard)
			t.OnReport(hostID, r, term, run.Applied())
		}
	}
}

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

// onPiggyback takes what a replica has told beside a Raft message (marks.go). It counts only while its host's stream of reports is
// open: else nothing would tell of its end.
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

// updateLocked takes up a report. Reports come by two ways and may overtake one another: none takes back what another of its term, or of a
// later one, has told, but for one that says that the log does not count (term 0).
func (f *follower) updateLocked(r peer.CopyReport, term, leaderApplied uint64) {
	if was := f.report; r.Term != 0 && r.Term <= was.Term {
		if r.Term < was.Term || r.Durable < was.Durable {
			r.Term, r.Durable = was.Term, was.Durable
		}
		r.Applied = max(r.Applied, was.Applied)
	}
	// Only a longer log is progress: a replica that takes no entries still answers, and would hold up the witness.
	now := time.Now()
	if !f.inSync || r.Term != f.report.Term || r.Durable > f.report.Durable {
		f.at = now
	}
	f.report = r
	if !f.inSync {
		// A replica that took long to reach its mark is behind by all that was written meanwhile. In sync, it would
		// hold up the witness, and so every commit, until it had that too. It gets a new mark instead.
		slow := r.Applied >= f.rejoin && now.Sub(f.askedAt) > CopyTimeout && !covers(r, term, leaderApplied)
		if f.rejoin == 0 || slow {
			f.rejoin, f.askedAt = max(leaderApplied, 1), now
		}
		// The catalog, which is in memory, reports no applied index.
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
					s.expected-- // it is known to be away
				}
				st.inSync, st.connected, st.rejoin = false, false, 0
				st.report = peer.CopyReport{} // another process may come back, with another disk
			}
		}
		s.signalLocked()
	}
}

// Forget drops what is known of a shard; its replica on this host has stopped.
func (t *Tracker) Forget(shard uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s, ok := t.shards[shard]; ok {
		s.signalLocked()
		delete(t.shards, shard)
	}
}

// DropReplica forgets what a replica that is out of its shard reported.
func (t *Tracker) DropReplica(shard, replica uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s, ok := t.shards[shard]; ok {
		delete(s.replicas, replica)
		s.signalLocked()
	}
}

// SetStandings takes the standings of all shards.
func (t *Tracker) SetStandings(table map[uint64]quarantine.Shard) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.standingsOf = table
}

// SetSilentHosts takes the hosts that were heard once, and that are silent now or cut off from Raft.
func (t *Tracker) SetSilentHosts(hosts map[uint64]bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.silent = hosts
}

// SetSlowHosts takes the hosts that are slow.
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

// covers says whether a report counts for an index under the leader's term.
func covers(r peer.CopyReport, term, index uint64) bool {
	return r.Term == term && r.Durable >= index || r.Applied >= index
}

// count counts the disks beside this host's that hold an index, and those that may yet. Those of a new shard may, unless only replicas that are in
// sync are asked for.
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

func (s *shardProgress) countLocked(term, index uint64, barred quarantine.Shard, skipped map[uint64]bool) (have, may int) {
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

// expire puts the replicas out of sync that have made no progress for copyTimeout on an index that waits for them.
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

// FollowersInSync counts the other full replicas that are in sync and have all that a witness has: those that can lead when this
// host is lost. One that comes back counts when it has caught up with what the witness was told without it.
func (t *Tracker) FollowersInSync(shard uint64) (n int) {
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

// IsInSync says whether another full replica reports its disk, and is in sync.
func (t *Tracker) IsInSync(shard, replica uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	s, ok := t.shards[shard]
	return ok && s.replicas[replica] != nil && s.replicas[replica].connected && s.replicas[replica].inSync
}

// FollowersNeeded is how many full followers must have an entry before its publish is answered; 0: all that can. Only a settled
// shard of full voters has followers to spare.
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
