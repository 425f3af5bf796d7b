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
	// minIdle is how long a replica has applied nothing and had no call before it stops. That is longer than a new
	// home waits for the old one, so no home of a cold shard has a lease (home.Options.Rested).
	minIdle = 1200 * time.Millisecond
	// checkEvery is how often a host looks at its running replicas.
	checkEvery = 200 * time.Millisecond
	// wakeCost is the time for which a replica can run idle at the cost of one wake.
	wakeCost = 10 * time.Second
	// syncSummariesEvery and syncNotesAt bound the notes that a crash takes away, in time and number. Those replicas must
	// run once more.
	syncSummariesEvery = 10 * time.Second
	syncSummariesAt    = 512
	// The log of a cold replica keeps its share of half the host's log, within these bytes.
	minColdLog, maxColdLog = 16 << 10, 1 << 20
)

// IdleStopper stops idle replicas. A shard's leader stops first, once all replicas are willing, and the others follow its
// report. One goroutine judges all replicas, and never waits for a stop: a follower that heard late of its leader's
// stop would campaign, and so wake the shard again.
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
	settled    func(catalog.Placement) bool // the reconciler's

	woken    uint64 // the waker's count at the last tick
	wakeRate float64
	stops    []func() // those that the present round has found due
	leaders  bool     // a leader is among them
	synced   time.Duration

	unsynced atomic.Int64
	syncing  atomic.Bool
	stopped  atomic.Uint64
}

// leaving is set in each replica whose stop is planned, and has not finished or been called off yet.
var leaving = engine.NewSlot[atomic.Bool]()

// Stopped returns how many replicas have gone cold since the host's start.
func (c *IdleStopper) Stopped() uint64 { return c.stopped.Load() }

func (c *IdleStopper) Run(ctx context.Context) {
	ticker := time.NewTicker(checkEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.summaries.Changes:
			c.summaries.EachChanged(c.onReport)
		case <-ticker.C:
			c.updateWakeRate()
			if c.summaries.On() {
				for run := range c.engine.Replicas() {
					c.check(run)
				}
			}
			c.syncSummaries()
		}
		c.beginStops()
	}
}

// updateWakeRate keeps the wakes a second, averaged over about two seconds.
func (c *IdleStopper) updateWakeRate() {
	woken, _ := c.waker.Counts()
	c.wakeRate += (float64(woken-c.woken)/checkEvery.Seconds() - c.wakeRate) / 10
	c.woken = woken
}

// softLimitAt is the crowd of a host with so many wakes a second.
func softLimitAt(wakeRate float64) int {
	const walked = 1024 // replicas a second
	return max(int(walked/max(wakeRate, walked/coldstart.SoftLimit)), coldstart.MinSoftLimit)
}

// beginStops runs a round's stops side by side, so that the engine lists its replicas once for many of them.
func (c *IdleStopper) beginStops() {
	if stops, leaders := c.stops, c.leaders; len(stops) > 0 {
		c.stops, c.leaders = nil, false
		c.Tasks.Go(func(context.Context) {
			var all sync.WaitGroup
			for _, stop := range stops {
				all.Go(stop)
			}
			if all.Wait(); leaders {
				c.peers.ReportSoon() // The followers stop before they miss their leader.
			}
		})
	}
}

// onReport lets a running replica follow its leader, and postpones the wake of a replica that has missed something.
func (c *IdleStopper) onReport(shard uint64) {
	p, r, ok := c.summaries.Own(shard)
	if run, runs := c.engine.Replica(shard); runs {
		c.check(run)
	} else if note, _ := c.summaries.Get(shard); ok && note.Cold && coldstart.LagsBehind(c.roster, p, r, note) {
		c.summaries.Postpone(shard)
	}
}

// nearMaxRunning says whether calls will soon be refused for the number of running replicas.
func (c *IdleStopper) nearMaxRunning() bool {
	running := c.engine.Count()
	return running > c.cfg.MaxRunning*3/4 || running > coldstart.LowMemoryRunning*3/4 && c.cfg.LowMemory()
}

func (c *IdleStopper) aboveSoftLimit() bool {
	return c.engine.Count() > min(softLimitAt(c.wakeRate), c.cfg.MaxRunning/4)
}

// idleTime is how long a replica must have applied nothing before it wants to stop.
func (c *IdleStopper) idleTime(shard uint64) time.Duration {
	switch {
	case c.nearMaxRunning():
		return minIdle
	case c.aboveSoftLimit():
		return minIdle * c.summaries.Patience(shard)
	}
	return c.cfg.ColdAfter * c.summaries.Patience(shard)
}

// check judges a running replica, and stops it if its turn has come.
func (c *IdleStopper) check(run *engine.Replica) {
	p, _, ok := c.summaries.Own(run.Shard)
	if !ok || leaving.Of(run).Load() || c.waker.Waking(run.Shard) {
		return
	}
	touched := run.TouchedAt()
	rest, due := c.readiness(p, run, touched)
	if !c.summaries.On() {
		rest = peer.RestBusy
	}
	run.SetRest(rest)
	own := c.runner.Report(run)
	leaderHost, _ := c.roster.HostOf(run.Shard, queue.ReplicaID(own.Leader))
	led, _ := c.roster.Reported(leaderHost, run.Shard)
	switch {
	case run.Witness:
		if rest != peer.RestBusy && c.nobodyLeads(p, own) {
			c.planStop(run, own, touched, nil)
		}
	case own.Leader == own.Replica:
		if own.DueMs = uint64(due); rest != peer.RestBusy && c.allAgree(p, own) {
			c.planStop(run, own, touched, nil)
		}
	case led.Cold && led.Replica == own.Leader && led.Term == own.Term:
		own.DueMs = led.DueMs
		wakeOthers := func() { c.engine.Campaign(p, run, own.Term) }
		if rest == peer.RestBusy || led.LastIndex != own.LastIndex {
			wakeOthers()
		} else {
			c.planStop(run, own, touched, wakeOthers)
		}
	}
}

// planStop adds a replica to the round's stops. ifNeeded, unless nil, is called if the replica stays.
func (c *IdleStopper) planStop(run *engine.Replica, own peer.ShardReport, touched time.Duration, ifNeeded func()) {
	early := max(2*c.idleTime(run.Shard), min(wakeCost, 2*c.cfg.ColdAfter))
	leaving.Of(run).Store(true)
	c.leaders = c.leaders || own.Leader == own.Replica
	c.stops = append(c.stops, func() {
		defer leaving.Of(run).Store(false)
		if !c.stop(run, own, touched, early) && ifNeeded != nil {
			ifNeeded()
		}
	})
}

// readiness says whether a replica could stop, and when its shard has work again.
func (c *IdleStopper) readiness(p catalog.Placement, run *engine.Replica, touched time.Duration) (_ peer.Rest, due queue.Stamp) {
	now := c.Tasks.Uptime()
	idle := now - run.AppliedAt()
	if run.Witness { // It applies nothing, so its messages count.
		idle = now - quiesce.ActiveAt(run)
	}
	if min(idle, now-touched) < minIdle || len(c.standings.Of(run.Shard)) > 0 || !c.settled(p) {
		return peer.RestBusy, 0
	}
	rest := peer.RestWilling
	if idle >= c.idleTime(run.Shard) || idle >= wakeCost && isUnused(run) {
		rest = peer.RestWanted
	}
	if run.Witness {
		return rest, 0
	}
	ok := c.hasAppliedAll(run) && !c.pins.Holds(run.Shard)
	if ok && c.cfg.MayCool != nil {
		due, ok = c.cfg.MayCool(run.Shard, queue.Index(run.Applied()), c.nearMaxRunning())
	}
	if !ok || !c.hasShortLog(run, rest) {
		return peer.RestBusy, 0
	}
	return rest, due
}

// isUnused says whether a shard has never had a message, and has no group. It runs only because it was created before
// the fleet let shards go cold: a later shard would be unborn.
func isUnused(run *engine.Replica) bool {
	state, ok := run.State()
	return ok && state.Meta().Last == 0 && len(state.Groups()) == 0
}

// hasAppliedAll says whether a replica's whole log is committed, and its state has every command of that log.
func (c *IdleStopper) hasAppliedAll(run *engine.Replica) bool {
	marks, ok := c.engine.LogMarks(run.Shard)
	applied := run.Applied()
	if !ok || marks.Commit < marks.Last || max(applied, run.Recovered()) < run.Received() {
		return false
	}
	from := max(applied, marks.Snapshot) + 1
	if from > marks.Last {
		return true
	}
	log := c.engine.RaftLog()
	rest, _, err := log.IterateEntries(nil, 0, run.Shard, uint64(run.ID), from, marks.Last+1, maxColdLog)
	return err == nil && uint64(len(rest)) == marks.Last+1-from &&
		!slices.ContainsFunc(rest, func(e raftpb.Entry) bool { return len(e.Cmd) > 0 && !e.IsConfigChange() })
}

// hasShortLog says whether a replica's log may stay as it is. A wake reads the whole log, and nobody cuts the log of a
// cold replica. A longer log is cut first. It waits for a replica that is away, unless the host is crowded.
func (c *IdleStopper) hasShortLog(run *engine.Replica, rest peer.Rest) bool {
	log := c.engine.RaftLog()
	size := log.EntryBytes(run.Shard, uint64(run.ID))
	if size <= minColdLog {
		return true
	}
	share := int64(c.disk.LogBound()) / 2 / int64(max(c.roster.Catalog().MostLoad(), 1))
	limit := min(max(share, minColdLog), maxColdLog)
	if size <= limit {
		return true
	}
	if rest == peer.RestWanted {
		c.compactor.Shrink(run, size, limit, c.aboveSoftLimit())
	}
	return false
}

// allAgree says whether every other full replica that is up is willing to stop where the leader is, and whether some
// replica wants to. A replica that could not hear of the stop would campaign.
func (c *IdleStopper) allAgree(p catalog.Placement, own peer.ShardReport) bool {
	wanted := own.Rest == peer.RestWanted
	for _, r := range p.Replicas {
		if uint64(r.ID) == own.Replica || r.State.Gone() || !c.roster.Up(r.HostID) {
			continue
		}
		got, _ := c.roster.Reported(r.HostID, p.Shard)
		level := got.Replica == uint64(r.ID) && got.Term == own.Term && got.LastIndex == own.LastIndex
		deaf := c.roster.PeerCut(r.HostID) && !c.peers.ReadsStops(r.HostID)
		if r.Birth != catalog.BirthWitness && (!level || got.Rest == peer.RestBusy || deaf) {
			return false
		}
		wanted = wanted || got.Rest == peer.RestWanted
	}
	return wanted
}

// nobodyLeads says whether a witness may stop: no full replica is known to run, and its last leader, if that is up,
// has stopped in its term or later.
func (c *IdleStopper) nobodyLeads(p catalog.Placement, own peer.ShardReport) bool {
	return !slices.ContainsFunc(p.Replicas, func(r catalog.Replica) bool {
		if r.Birth == catalog.BirthWitness || r.State.Gone() || !c.roster.Up(r.HostID) {
			return false
		}
		got, ok := c.roster.Reported(r.HostID, p.Shard)
		return ok && !got.Cold || uint64(r.ID) == own.Leader && got.Term < own.Term
	})
}

// stop stops a replica, unless it was touched since it was judged. A wake within early makes it more patient.
func (c *IdleStopper) stop(run *engine.Replica, own peer.ShardReport, touched time.Duration, early time.Duration) bool {
	if run.Witness && !c.leaderIsCold(own) {
		own.Term = 0 // The leader may only be cut off, so each of its messages wakes the witness.
	}
	own.Cold, own.Rest, own.Starved = true, peer.RestBusy, false
	note := cold.Note{ShardReport: own, Settings: cold.SettingsOf(c.roster.Catalog(), run.Shard)}
	stopped := c.runner.StopIdle(run, func() bool {
		if !run.BeginStop(touched) {
			return false
		}
		c.summaries.Put(note, c.Tasks.Uptime(), early)
		return true
	})
	if !stopped {
		return false
	}
	c.stopped.Add(1)
	if p, _ := c.roster.Placement(run.Shard); own.Leader == own.Replica {
		for _, r := range p.Replicas {
			if c.roster.PeerCut(r.HostID) {
				c.heartbeats.AnnounceStop(r.HostID, own)
			}
		}
	}
	if !run.Witness {
		c.unsynced.Add(1)
		if err := c.store.SetNote(run.Shard, note.Encode()); err != nil {
			c.Log.Debug("a note is not stored: the replica runs once after the next start", zap.Error(err))
		}
	}
	return true
}

func (c *IdleStopper) leaderIsCold(own peer.ShardReport) bool {
	hostID, _ := c.roster.HostOf(own.Shard, queue.ReplicaID(own.Leader))
	got, _ := c.roster.Reported(hostID, own.Shard)
	return got.Cold && got.Term >= own.Term
}

// syncSummaries makes many notes durable by one flush.
func (c *IdleStopper) syncSummaries() {
	now, unsynced := c.Tasks.Uptime(), c.unsynced.Load()
	due := unsynced >= syncSummariesAt || unsynced > 0 && now-c.synced >= syncSummariesEvery
	if due && c.syncing.CompareAndSwap(false, true) {
		c.unsynced.Add(-unsynced)
		c.synced = now
		c.Tasks.Go(func(context.Context) {
			defer c.syncing.Store(false)
			c.store.Sync()
		})
	}
}
