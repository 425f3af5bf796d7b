package reconcile

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/cold"
	"github.com/tierq/tierq/host/internal/coldstart"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/lifecycle"
	"github.com/tierq/tierq/host/internal/logpin"
	"github.com/tierq/tierq/host/internal/quarantine"
	"github.com/tierq/tierq/host/internal/quiesce"
	"github.com/tierq/tierq/host/internal/storage"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/store"
)

const (
	// minIdle is the least time for which a replica must have applied no entry and served no call before it stops. It
	// is longer than the time that a new home waits for the previous home's lease to end. Every home lease of the shard
	// has therefore ended when the shard goes cold, and a home need not wait after a wake (see home.Options.Rested).
	minIdle = 1200 * time.Millisecond
	// checkEvery is how often the IdleStopper checks the running replicas.
	checkEvery = 200 * time.Millisecond
	// wakeCost expresses the CPU cost of one wake as a duration: an idle replica uses as much CPU by running this long.
	wakeCost = 10 * time.Second
	// The summaries of stopped replicas are flushed every syncSummariesEvery, or once syncSummariesAt of them are
	// unflushed. A replica whose summary is lost in a crash must run once more.
	syncSummariesEvery = 10 * time.Second
	syncSummariesAt    = 512
	// minColdLog and maxColdLog bound the bytes of Raft log that a replica may keep when it goes cold. Between these
	// bounds, each replica may keep an equal share of half the size limit of the host's log.
	minColdLog, maxColdLog = 16 << 10, 1 << 20
)

// IdleStopper stops idle replicas, which then are cold. A shard's leader stops first, once all replicas have reported
// that they are ready. Each other replica stops when its host gets the report that the leader has stopped.
//
// One goroutine checks all replicas, and it never waits for a replica to stop. Waiting would delay its handling of
// those reports. A follower that learned late that its leader has stopped would campaign, and so wake the shard again.
type IdleStopper struct {
	*env.Env
	cfg        Config
	engine     *engine.Engine
	disk       *storage.Disk
	store      *store.Store
	pins       *logpin.Table
	summaries  *coldstart.Summaries
	roster     *fleetview.Roster
	standings  *quarantine.Table
	compactor  *lifecycle.Compactor
	runner     *lifecycle.Runner
	waker      *coldstart.Waker
	peers      *peer.Peers
	heartbeats *quiesce.Heartbeats
	settled    func(catalog.Placement) bool // reports whether the reconciler has nothing to do for a shard

	woken    uint64 // the Waker's total number of wakes at the last tick
	wakeRate float64
	stops    []func() // the stops that the present pass has planned
	leaders  bool     // one of those stops is a leader's
	synced   time.Duration

	unsynced atomic.Int64
	syncing  atomic.Bool
	stopped  atomic.Uint64
}

// leaving is a flag that is true for each replica whose stop is planned, and has not finished or been called off yet.
var leaving = engine.NewSlot[atomic.Bool]()

// Stopped returns how many replicas have gone cold since the host's start.
func (s *IdleStopper) Stopped() uint64 { return s.stopped.Load() }

// Run stops idle replicas until ctx ends.
func (s *IdleStopper) Run(ctx context.Context) {
	ticker := time.NewTicker(checkEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.summaries.Changes:
			s.summaries.EachChanged(s.onReport)
		case <-ticker.C:
			s.updateWakeRate()
			if s.summaries.On() {
				for run := range s.engine.Replicas() {
					s.check(run)
				}
			}
			s.syncSummaries()
		}
		s.beginStops()
	}
}

// updateWakeRate updates the moving average of wakes per second, over about two seconds.
func (s *IdleStopper) updateWakeRate() {
	woken, _ := s.waker.Counts()
	s.wakeRate += (float64(woken-s.woken)/checkEvery.Seconds() - s.wakeRate) / 10
	s.woken = woken
}

// softLimitAt returns the number of running replicas above which idle ones stop early, for a given rate of wakes per
// second.
func softLimitAt(wakeRate float64) int {
	// Each wake makes dragonboat iterate over all running replicas. The constant walked is the budget for that work:
	// the wakes per second, times the running replicas, should not exceed it.
	const walked = 1024
	return max(int(walked/max(wakeRate, walked/coldstart.SoftLimit)), coldstart.MinSoftLimit)
}

// beginStops runs a pass's stops in parallel, so that dragonboat rebuilds its list of replicas once for many of them.
func (s *IdleStopper) beginStops() {
	if stops, leaders := s.stops, s.leaders; len(stops) > 0 {
		s.stops, s.leaders = nil, false
		s.Tasks.Go(func(context.Context) {
			var all sync.WaitGroup
			for _, stop := range stops {
				all.Go(stop)
			}
			if all.Wait(); leaders {
				// The followers must learn of the stop before they miss their leader's heartbeats.
				s.peers.ReportSoon()
			}
		})
	}
}

// onReport is called when another host has reported that its replica of a shard has stopped. If this host's replica
// runs, onReport checks whether it can stop too, which a follower may do once its leader has stopped. If this host's
// replica is cold and its log is behind a reported one, onReport has the Scheduler wake it, so that it catches up.
func (s *IdleStopper) onReport(shard uint64) {
	p, r, ok := s.summaries.Own(shard)
	if run, runs := s.engine.Replica(shard); runs {
		s.check(run)
	} else if note, _ := s.summaries.Get(shard); ok && note.Cold && coldstart.LagsBehind(s.roster, p, r, note) {
		s.summaries.Postpone(shard)
	}
}

// nearMaxRunning reports whether calls will soon be refused because too many replicas run.
func (s *IdleStopper) nearMaxRunning() bool {
	running := s.engine.Count()
	return running > s.cfg.MaxRunning*3/4 || running > coldstart.LowMemoryRunning*3/4 && s.cfg.LowMemory()
}

func (s *IdleStopper) aboveSoftLimit() bool {
	return s.engine.Count() > min(softLimitAt(s.wakeRate), s.cfg.MaxRunning/4)
}

// idleTime returns how long a replica must have applied nothing before it asks to stop. The time is shorter on a host
// that runs many replicas, and longer for a shard that was woken soon after its last stop.
//
// Without the longer time, a queue that is used every few minutes would start and stop all day.
func (s *IdleStopper) idleTime(shard uint64) time.Duration {
	switch {
	case s.nearMaxRunning():
		return minIdle
	case s.aboveSoftLimit():
		return minIdle * s.summaries.Patience(shard)
	}
	return s.cfg.ColdAfter * s.summaries.Patience(shard)
}

// check publishes whether a running replica is ready to stop, and plans its stop if the other replicas allow that.
func (s *IdleStopper) check(run *engine.Replica) {
	p, _, ok := s.summaries.Own(run.Shard)
	if !ok || leaving.Of(run).Load() || s.waker.Waking(run.Shard) {
		return
	}
	touched := run.TouchedAt()
	rest, due := s.readiness(p, run, touched)
	if !s.summaries.On() {
		rest = peer.RestBusy
	}
	run.SetRest(rest)
	own := s.runner.Report(run)
	leaderHost, _ := s.roster.HostOf(run.Shard, queue.ReplicaID(own.Leader))
	led, _ := s.roster.Reported(leaderHost, run.Shard)
	switch {
	case run.Witness:
		if rest != peer.RestBusy && s.nobodyLeads(p, own) {
			s.planStop(run, own, touched, nil)
		}
	case own.Leader == own.Replica:
		if own.DueMs = uint64(due); rest != peer.RestBusy && s.allAgree(p, own) {
			s.planStop(run, own, touched, nil)
		}
	case led.Cold && led.Replica == own.Leader && led.Term == own.Term:
		own.DueMs = led.DueMs
		wakeOthers := func() { s.engine.Campaign(p, run, own.Term) }
		if rest == peer.RestBusy || led.LastIndex != own.LastIndex {
			wakeOthers()
		} else {
			s.planStop(run, own, touched, wakeOthers)
		}
	}
}

// planStop adds a replica to the pass's stops. The callback ifNeeded, unless nil, is called if the replica is used
// meanwhile and keeps running.
func (s *IdleStopper) planStop(run *engine.Replica, own peer.ShardReport, touched time.Duration, ifNeeded func()) {
	early := max(2*s.idleTime(run.Shard), min(wakeCost, 2*s.cfg.ColdAfter))
	leaving.Of(run).Store(true)
	s.leaders = s.leaders || own.Leader == own.Replica
	s.stops = append(s.stops, func() {
		defer leaving.Of(run).Store(false)
		if !s.stop(run, own, touched, early) && ifNeeded != nil {
			ifNeeded()
		}
	})
}

// readiness returns whether a replica is busy, is willing to stop, or wants to stop. The second result is when its
// shard must run again, or 0.
//
// A replica is busy while it has a lease, background work, a move or a standing.
//
// A replica is also busy if its shard's clock is ahead of the real time, and messages wait for a delay or a backoff.
// The reason is that such a clock does not advance while the shard is cold. This rule is dropped if the host is close
// to its limit of running replicas.
func (s *IdleStopper) readiness(
	p catalog.Placement, run *engine.Replica, touched time.Duration,
) (_ peer.Rest, due queue.Stamp) {
	now := s.Tasks.Uptime()
	idle := now - run.AppliedAt()
	if run.Witness { // A witness applies nothing, so its last message counts.
		idle = now - quiesce.ActiveAt(run)
	}
	if min(idle, now-touched) < minIdle || len(s.standings.Of(run.Shard)) > 0 || !s.settled(p) {
		return peer.RestBusy, 0
	}
	rest := peer.RestWilling
	if idle >= s.idleTime(run.Shard) || idle >= wakeCost && isUnused(run) {
		rest = peer.RestWanted
	}
	if run.Witness {
		return rest, 0
	}
	ok := s.hasAppliedAll(run) && !s.pins.Holds(run.Shard)
	if ok && s.cfg.MayCool != nil {
		due, ok = s.cfg.MayCool(run.Shard, queue.Index(run.Applied()), s.nearMaxRunning())
	}
	if !ok || !s.hasShortLog(run, rest) {
		return peer.RestBusy, 0
	}
	return rest, due
}

// isUnused reports whether a shard has never had a message, and has no group. Such a shard runs only because it was
// created before the fleet let shards go cold. A later shard would not have been started before its first use.
func isUnused(run *engine.Replica) bool {
	state, ok := run.State()
	return ok && state.Meta().Last == 0 && len(state.Groups()) == 0
}

// hasAppliedAll reports whether a replica's whole log is committed, and its state has every command of that log.
func (s *IdleStopper) hasAppliedAll(run *engine.Replica) bool {
	marks, ok := s.engine.LogMarks(run.Shard)
	applied := run.Applied()
	if !ok || marks.Commit < marks.Last || max(applied, run.Recovered()) < run.Received() {
		return false
	}
	from := max(applied, marks.Snapshot) + 1
	if from > marks.Last {
		return true
	}
	log := s.engine.RaftLog()
	rest, _, err := log.IterateEntries(nil, 0, run.Shard, uint64(run.ID), from, marks.Last+1, maxColdLog)
	return err == nil && uint64(len(rest)) == marks.Last+1-from &&
		!slices.ContainsFunc(rest, func(e raftpb.Entry) bool { return len(e.Cmd) > 0 && !e.IsConfigChange() })
}

// hasShortLog reports whether a replica's log is short enough for it to go cold, and otherwise begins a compaction. A
// wake reads the whole log, and a cold replica's log is never compacted. The compaction keeps the entries that an
// absent replica needs, unless so many replicas run that idle ones must stop early (see aboveSoftLimit).
func (s *IdleStopper) hasShortLog(run *engine.Replica, rest peer.Rest) bool {
	log := s.engine.RaftLog()
	size := log.EntryBytes(run.Shard, uint64(run.ID))
	if size <= minColdLog {
		return true
	}
	share := int64(s.disk.LogBound()) / 2 / int64(max(s.roster.Catalog().MostLoad(), 1))
	limit := min(max(share, minColdLog), maxColdLog)
	if size <= limit {
		return true
	}
	if rest == peer.RestWanted {
		s.compactor.Shrink(run, size, limit, s.aboveSoftLimit())
	}
	return false
}

// allAgree reports whether a leader may stop. Every other full replica whose host is up must have the leader's term and
// last index, and must be willing to stop. The news that the leader has stopped must also be able to reach each of
// them, because a follower that misses it would campaign. Finally, at least one replica must want to stop
// (peer.RestWanted).
//
// A host heartbeat announces the stop if the leader cannot reach a follower's peer port. If that follower's host runs
// an older version, which does not read such announcements, the leader keeps running. A shard does not wait for a host
// that is down, because the number of running replicas must not depend on that host's return.
func (s *IdleStopper) allAgree(p catalog.Placement, own peer.ShardReport) bool {
	wanted := own.Rest == peer.RestWanted
	for _, r := range p.Replicas {
		if uint64(r.ID) == own.Replica || r.State.Gone() || !s.roster.Up(r.HostID) {
			continue
		}
		got, _ := s.roster.Reported(r.HostID, p.Shard)
		level := got.Replica == uint64(r.ID) && got.Term == own.Term && got.LastIndex == own.LastIndex
		deaf := s.roster.PeerCut(r.HostID) && !s.peers.ReadsStops(r.HostID)
		if r.Birth != catalog.BirthWitness && (!level || got.Rest == peer.RestBusy || deaf) {
			return false
		}
		wanted = wanted || got.Rest == peer.RestWanted
	}
	return wanted
}

// nobodyLeads reports whether a witness may stop. No full replica may be known to run. The witness's last leader, if
// its host is up, must have stopped in the witness's term or later.
func (s *IdleStopper) nobodyLeads(p catalog.Placement, own peer.ShardReport) bool {
	return !slices.ContainsFunc(p.Replicas, func(r catalog.Replica) bool {
		if r.Birth == catalog.BirthWitness || r.State.Gone() || !s.roster.Up(r.HostID) {
			return false
		}
		got, ok := s.roster.Reported(r.HostID, p.Shard)
		return ok && !got.Cold || uint64(r.ID) == own.Leader && got.Term < own.Term
	})
}

// stop makes a replica cold, stores its summary, and reports whether it did. The argument touched is the host's uptime
// at the replica's last known use. If the replica has been used since, it keeps running. If the replica is woken again
// within the duration early, it must be idle for longer before it next goes cold.
func (s *IdleStopper) stop(run *engine.Replica, own peer.ShardReport, touched time.Duration, early time.Duration) bool {
	if run.Witness && !s.leaderIsCold(own) {
		own.Term = 0 // The leader may only be cut off. With term 0, each of its messages wakes the witness.
	}
	own.Cold, own.Rest, own.Starved = true, peer.RestBusy, false
	note := cold.Note{ShardReport: own, Settings: cold.SettingsOf(s.roster.Catalog(), run.Shard)}
	stopped := s.runner.StopIdle(run, func() bool {
		if !run.BeginStop(touched) {
			return false
		}
		s.summaries.Put(note, s.Tasks.Uptime(), early)
		return true
	})
	if !stopped {
		return false
	}
	s.stopped.Add(1)
	if p, _ := s.roster.Placement(run.Shard); own.Leader == own.Replica {
		for _, r := range p.Replicas {
			if s.roster.PeerCut(r.HostID) {
				s.heartbeats.AnnounceStop(r.HostID, own)
			}
		}
	}
	if !run.Witness {
		s.unsynced.Add(1)
		if err := s.store.SetNote(run.Shard, note.Encode()); err != nil {
			s.Log.Debug("a note is not stored: the replica runs once after the next start", zap.Error(err))
		}
	}
	return true
}

func (s *IdleStopper) leaderIsCold(own peer.ShardReport) bool {
	hostID, _ := s.roster.HostOf(own.Shard, queue.ReplicaID(own.Leader))
	got, _ := s.roster.Reported(hostID, own.Shard)
	return got.Cold && got.Term >= own.Term
}

// syncSummaries flushes the store in the background when that is due, which makes many summaries durable at once.
func (s *IdleStopper) syncSummaries() {
	now, unsynced := s.Tasks.Uptime(), s.unsynced.Load()
	due := unsynced >= syncSummariesAt || unsynced > 0 && now-s.synced >= syncSummariesEvery
	if due && s.syncing.CompareAndSwap(false, true) {
		s.unsynced.Add(-unsynced)
		s.synced = now
		s.Tasks.Go(func(context.Context) {
			defer s.syncing.Store(false)
			s.store.Sync()
		})
	}
}
