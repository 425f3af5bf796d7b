package host

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/quarantine"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
)

// copyTimeout is how long a full replica may make no progress on an entry that waits for it before it is no more in
// sync.
const copyTimeout = 300 * time.Millisecond

// copies is what the hosts of this host's shards told about their full replicas' disks (G1). A shard of two full
// replicas and a witness commits when the leader and the witness have an entry, so whether a second disk holds the
// bodies must be told by the other full replica.
//
// A report counts for index i if its term is the leader's and durable >= i: by Raft's log matching the whole prefix is
// then the leader's. Else only if applied >= i: what is applied is committed, and on that disk.
type copies struct {
	service
	engine    *engine
	peers     *peer.Peers
	roster    *fleetview.Roster
	standings *quarantine.Table

	mu     sync.Mutex
	shards map[uint64]*shardCopies
	barred map[uint64]quarantine.Shard // a quarantined replica is no copy, but the witness still waits for it
	silent map[uint64]bool             // hosts; in an idle shard no waiting entry puts their replicas out of sync
	slow   map[uint64]bool             // hosts; only strict queues and the catalog wait for them
}

// newborn is how long after the start of a new shard here its other full replicas are expected to tell of themselves for the first time.
const newborn = time.Second

type shardCopies struct {
	replicas map[uint64]*copyState // by replica id, without this host's own
	expected int                   // the other full replicas of a new shard
	until    time.Time             // they are expected
	changed  chan struct{}         // closed at the next report; nil: nobody waits for it
	toldTerm uint64                // the term of told
	told     uint64                // the last index that a witness was sent by this host in toldTerm
}

// copyState is one other full replica.
type copyState struct {
	host    uint64
	report  peer.CopyReport
	at      time.Time // of the last progress
	inSync  bool
	rejoin  uint64    // the index that it must have to be in sync again; 0: not asked yet
	askedAt time.Time // when rejoin was set
	present bool      // its host's stream is open
}

func (c *copies) shardLocked(shard uint64) *shardCopies {
	s, ok := c.shards[shard]
	if !ok {
		s = &shardCopies{replicas: map[uint64]*copyState{}}
		if c.shards == nil {
			c.shards = map[uint64]*shardCopies{}
		}
		c.shards[shard] = s
	}
	return s
}

func (s *shardCopies) signalLocked() {
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

func (s *shardCopies) waitLocked() <-chan struct{} {
	if s.changed == nil {
		s.changed = make(chan struct{})
	}
	return s.changed
}

// expect says that a shard is new, and how many other full replicas it has.
func (c *copies) expect(shard uint64, others int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.shardLocked(shard)
	s.expected, s.until = others, time.Now().Add(newborn)
}

// newborn says whether a shard is new here, and what to wait for.
func (c *copies) newborn(shard uint64) (bool, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s, ok := c.shards[shard]
	if !ok {
		return false, nil // it has stopped
	}
	return time.Now().Before(s.until), s.waitLocked()
}

// reported takes what another host's replicas have on disk.
func (c *copies) reported(hostID uint64, reports []peer.CopyReport) {
	for _, r := range reports {
		if v, ok := c.engine.replicas.Load(r.Shard); ok { // else nothing would ever drop the report
			_, term := c.engine.ownLeader(r.Shard)
			c.report(hostID, r, term, v.(*running).applied.Load())
		}
	}
}

func (c *copies) report(hostID uint64, r peer.CopyReport, term, leaderApplied uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.shardLocked(r.Shard)
	st, ok := s.replicas[r.Replica]
	if !ok {
		st = &copyState{}
		s.replicas[r.Replica] = st
	}
	st.host, st.present = hostID, true
	st.takeLocked(r, term, leaderApplied)
	s.signalLocked()
}

// marked takes what a replica has told beside a Raft message (marks.go). It counts only while its host's stream of reports is
// open: else nothing would tell of its end.
func (c *copies) marked(r peer.CopyReport, term, leaderApplied uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s, ok := c.shards[r.Shard]
	if !ok {
		return
	}
	if st, ok := s.replicas[r.Replica]; ok && st.present {
		st.takeLocked(r, term, leaderApplied)
		s.signalLocked()
	}
}

// takeLocked takes up a report. Reports come by two ways and may overtake one another: none takes back what another of its term, or of a
// later one, has told, but for one that says that the log does not count (term 0).
func (st *copyState) takeLocked(r peer.CopyReport, term, leaderApplied uint64) {
	if was := st.report; r.Term != 0 && r.Term <= was.Term {
		if r.Term < was.Term || r.Durable < was.Durable {
			r.Term, r.Durable = was.Term, was.Durable
		}
		r.Applied = max(r.Applied, was.Applied)
	}
	// Only a longer log is progress: a replica that takes no entries still answers, and would hold up the witness.
	now := time.Now()
	if !st.inSync || r.Term != st.report.Term || r.Durable > st.report.Durable {
		st.at = now
	}
	st.report = r
	if !st.inSync {
		// A replica that took long to reach its mark is behind by all that was written meanwhile. In sync, it would
		// hold up the witness, and so every commit, until it had that too. It gets a new mark instead.
		slow := r.Applied >= st.rejoin && now.Sub(st.askedAt) > copyTimeout && !covers(r, term, leaderApplied)
		if st.rejoin == 0 || slow {
			st.rejoin, st.askedAt = max(leaderApplied, 1), now
		}
		// The catalog, which is in memory, reports no applied index.
		if st.inSync = r.Applied >= st.rejoin || r.Shard == catalog.ShardID && covers(r, term, st.rejoin); st.inSync {
			st.rejoin = 0
		}
	}
}

// ended puts a host's replicas out of sync at once, because its connection has broken.
func (c *copies) ended(hostID uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.shards {
		for _, st := range s.replicas {
			if st.host == hostID {
				if st.present && time.Now().Before(s.until) {
					s.expected-- // it is known to be away
				}
				st.inSync, st.present, st.rejoin = false, false, 0
				st.report = peer.CopyReport{} // another process may come back, with another disk
			}
		}
		s.signalLocked()
	}
}

// forget drops what is known of a shard; its replica on this host has stopped.
func (c *copies) forget(shard uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s, ok := c.shards[shard]; ok {
		s.signalLocked()
		delete(c.shards, shard)
	}
}

// drop forgets what a replica that is out of its shard reported.
func (c *copies) drop(shard, replica uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s, ok := c.shards[shard]; ok {
		delete(s.replicas, replica)
		s.signalLocked()
	}
}

// bar takes the standings of all shards.
func (c *copies) bar(table map[uint64]quarantine.Shard) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.barred = table
}

// silence takes the hosts that were heard once, and that are silent now or cut off from Raft.
func (c *copies) silence(hosts map[uint64]bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.silent = hosts
}

// slowHosts takes the hosts that are slow.
func (c *copies) slowHosts(hosts map[uint64]bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if maps.Equal(hosts, c.slow) {
		return
	}
	c.slow = hosts
	for _, s := range c.shards {
		s.signalLocked()
	}
}

// skippedLocked returns the hosts for whose copies a shard does not wait. A slow follower would otherwise cost each
// publish more than a dead one does.
func (c *copies) skippedLocked(shard uint64) map[uint64]bool {
	if len(c.slow) == 0 {
		return nil
	}
	if options, ok := c.roster.Catalog().OptionsOf(shard); !ok || options.Durability == queue.DurabilityStrict {
		return nil
	}
	return c.slow
}

// covers says whether a report counts for an index under the leader's term.
func covers(r peer.CopyReport, term, index uint64) bool {
	return r.Term == term && r.Durable >= index || r.Applied >= index
}

// look counts the disks beside this host's that hold an index, and those that may yet. Those of a new shard may, unless only replicas that are in
// sync are asked for.
func (c *copies) look(shard, term, index uint64, synced bool) (have, may int, changed <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.shardLocked(shard)
	var barred quarantine.Shard
	if !synced {
		barred = c.barred[shard]
	}
	have, may = s.countLocked(term, index, barred, c.skippedLocked(shard))
	if !synced && time.Now().Before(s.until) {
		may = max(may, s.expected-have)
	}
	return have, may, s.waitLocked()
}

func (s *shardCopies) countLocked(term, index uint64, barred quarantine.Shard, skipped map[uint64]bool) (have, may int) {
	for id, st := range s.replicas {
		switch {
		case barred.Of(queue.ReplicaID(id)).Quarantined:
		case st.present && covers(st.report, term, index):
			have++
		case st.inSync && !skipped[st.host]:
			may++
		}
	}
	return have, may
}

// late puts the replicas out of sync that have made no progress for copyTimeout on an index that waits for them.
func (c *copies) late(shard, term, index uint64, since time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.shardLocked(shard)
	for _, st := range s.replicas {
		progress := st.at
		if since.After(progress) {
			progress = since
		}
		if st.inSync && !covers(st.report, term, index) && time.Since(progress) >= copyTimeout {
			st.inSync, st.rejoin = false, 0
		}
	}
	s.signalLocked()
}

// inSync counts the other full replicas that are in sync and have all that a witness has: those that can lead when this
// host is lost. One that comes back counts when it has caught up with what the witness was told without it.
func (c *copies) inSync(shard uint64) (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s, ok := c.shards[shard]; ok {
		for id, st := range s.replicas {
			barred := c.barred[shard].Of(queue.ReplicaID(id)).Quarantined
			if st.inSync && !barred && !c.silent[st.host] && covers(st.report, s.toldTerm, s.told) {
				n++
			}
		}
	}
	return n
}

// keepsUp says whether another full replica reports its disk, and is in sync.
func (c *copies) keepsUp(shard, replica uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	s, ok := c.shards[shard]
	return ok && s.replicas[replica] != nil && s.replicas[replica].present && s.replicas[replica].inSync
}

// mayTell says whether a witness may be sent entries up to an index, and takes it that it is, if so: every other full
// replica that is in sync has them on its disk. (One of them may be new and have no vote yet: it is not enough.)
func (c *copies) mayTell(shard, term, index uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.shardLocked(shard)
	if _, may := s.countLocked(term, index, nil, c.skippedLocked(shard)); may > 0 {
		return false
	}
	s.tellLocked(term, index)
	return true
}

// voters counts those of some full replicas that are in sync and have an index on disk.
func (c *copies) voters(shard, term, index uint64, among func(replica uint64) bool) (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s, ok := c.shards[shard]; ok {
		for id, st := range s.replicas {
			if st.present && st.inSync && covers(st.report, term, index) && among(id) {
				n++
			}
		}
	}
	return n
}

// tell takes it that a witness is sent entries up to an index.
func (c *copies) tell(shard, term, index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.shardLocked(shard).tellLocked(term, index)
}

func (s *shardCopies) tellLocked(term, index uint64) {
	if term > s.toldTerm {
		s.toldTerm, s.told = term, 0
	}
	if term == s.toldTerm {
		s.told = max(s.told, index)
	}
}

// needed is how many full followers must have an entry before its publish is answered; 0: all that can. Only a settled
// shard of full voters has followers to spare.
func (c *copies) needed(shard uint64) int {
	p, _ := c.roster.Placement(shard)
	voters := 0
	for _, r := range p.Replicas {
		switch {
		case r.State > catalog.ReplicaLost:
		case !isFullVoter(r):
			return 0
		default:
			voters++
		}
	}
	if shard == catalog.ShardID || len(c.standings.Of(shard)) > 0 {
		return 0
	}
	return voters / 2
}

// awaitCopies implements RaftHost.AwaitCopies.
func (c *copies) awaitCopies(ctx context.Context, shard uint64, index queue.Index) int {
	p, ok := c.roster.Placement(shard)
	if ok && !c.countsByReports(p) && !c.standings.Of(shard).AnyQuarantined() {
		return 2
	}
	_, term := c.engine.ownLeader(shard)
	return c.await(ctx, shard, term, uint64(index), false)
}

// allInSync is inSync with this host's replica.
func (c *copies) allInSync(shard uint64) int {
	p, ok := c.roster.Placement(shard)
	if !ok {
		return 1
	}
	all := c.standings.Of(shard)
	if all.AnyQuarantined() {
		if own, _ := c.engine.SelfReplica(shard); all.Of(own).Quarantined {
			return c.inSync(shard)
		}
	} else if !c.countsByReports(p) {
		return 2
	}
	return 1 + c.inSync(shard)
}

func (c *copies) awaitInSync(ctx context.Context, shard uint64) int {
	if n := c.allInSync(shard); n > 1 {
		return n
	}
	for {
		young, changed := c.newborn(shard)
		n := c.allInSync(shard)
		if n > 1 || !young {
			return n
		}
		timer := time.NewTimer(copyTimeout / 3)
		select {
		case <-changed:
		case <-timer.C:
		case <-ctx.Done():
			return n
		case <-c.tasks.Context().Done():
			return n
		}
		timer.Stop()
	}
}

// await is AwaitCopies for an entry that a leader of a term sent. With all it waits until no full replica is in sync
// that lacks the entry.
func (c *copies) await(ctx context.Context, shard, term, index uint64, all bool) int {
	began := time.Now()
	var timer *time.Timer
	for {
		have, may, changed := c.look(shard, term, index, all)
		switch {
		case have > 0 && (!all || may == 0):
			return 2
		case may == 0:
			return 1
		}
		if timer == nil {
			timer = time.NewTimer(copyTimeout)
			defer timer.Stop()
		}
		select {
		case <-changed:
		case <-timer.C:
			c.late(shard, term, index, began)
			timer.Reset(copyTimeout / 3)
		case <-ctx.Done():
			return 1
		case <-c.tasks.Context().Done():
			return 1
		}
	}
}

// reportOwn tells the leader's host what this host's full replica has on disk. It is called by the log's and the apply
// goroutines and does not block.
func (c *copies) reportOwn(run *running) {
	if !run.reportsCopies() {
		return
	}
	leader, _ := c.engine.ownLeader(run.shard)
	c.reportOwnTo(run, leader)
}

// reportOwnTo is reportOwn for a leader that the engine has told of and does not know itself yet.
func (c *copies) reportOwnTo(run *running, leader queue.ReplicaID) {
	if !run.reportsCopies() || leader == 0 || leader == run.id {
		return
	}
	if host, ok := c.roster.HostOf(run.shard, leader); ok && host != c.cfg.HostID {
		c.peers.ReportCopy(host, run.copyReport(), run.marksFor(leader))
	}
}

// ledBy returns the reports of this host's replicas in the shards that another host leads.
func (c *copies) ledBy(hostID uint64) []peer.CopyReport {
	var out []peer.CopyReport
	c.engine.replicas.Range(func(_, v any) bool {
		run := v.(*running)
		if !run.reportsCopies() {
			return true
		}
		leader, _ := c.engine.ownLeader(run.shard)
		if host, ok := c.roster.HostOf(run.shard, leader); ok && leader != 0 && leader != run.id && host == hostID {
			out = append(out, run.copyReport())
		}
		return true
	})
	return out
}

// reportsCopies says whether a leader elsewhere needs to know of this replica's disk.
func (r *running) reportsCopies() bool {
	return !r.witness && (r.hasWitness.Load() || r.restraint.counting.Load())
}

// copyReport says how far the replica is. While a state that came whole is not installed yet, the log's word does not
// count: what it covers is not on this disk.
func (r *running) copyReport() peer.CopyReport {
	if r.restraint.noCopy.Load() {
		return peer.CopyReport{Shard: r.shard, Replica: uint64(r.id)}
	}
	out := peer.CopyReport{Shard: r.shard, Replica: uint64(r.id), Applied: r.applied.Load()}
	r.lastMu.Lock()
	out.Durable, out.Term = r.lastIndex, r.lastTerm
	r.lastMu.Unlock()
	// A snapshot may end in changes of members, which the state machine does not count as applied.
	if max(out.Applied, r.recovered.Load()) < r.received.Load() {
		out.Durable, out.Term = 0, 0
	}
	return out
}
