package host

import (
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/cold"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/quarantine"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
)

const (
	// leastIdle is how long a replica has applied nothing and had no call before it stops. That is longer than a new
	// home waits for the old one, so no home of a cold shard has a lease (home.Options.Rested).
	leastIdle = 1200 * time.Millisecond
	// coolEvery is how often a host looks at its running replicas.
	coolEvery = 200 * time.Millisecond
	// crowd is the number of running replicas above which idle ones stop after leastIdle. Each start and stop costs the
	// engine a walk of all running replicas, so the number falls to leastCrowd as wakes become frequent (crowdAt).
	crowd, leastCrowd = 256, 32
	// wakeWorth is the time for which a replica can run idle at the cost of one wake.
	wakeWorth = 10 * time.Second
	// syncNotesEvery and syncNotesAt bound the notes that a crash takes away, in time and number. Those replicas must
	// run once more.
	syncNotesEvery = 10 * time.Second
	syncNotesAt    = 512
	// The log of a cold replica keeps its share of half the host's log, within these bytes.
	leastColdLog, mostColdLog = 16 << 10, 1 << 20
)

// cooler stops idle replicas. A shard's leader stops first, once all replicas are willing, and the others follow its
// report. One goroutine judges all replicas, and never waits for a stop: a follower that heard late of its leader's
// stop would campaign, and so wake the shard again.
type cooler struct {
	service
	engine    *engine
	notes     *notes
	roster    *fleetview.Roster
	standings *quarantine.Table
	cutter    *logCutter
	runner    *runner
	waker     *waker
	peers     *peer.Peers
	notices   *stopNotices
	settled   func(catalog.Placement) bool // the reconciler's

	woken    uint64 // the waker's count at the last tick
	wakeRate float64
	stops    []func() // those that the present round has found due
	leaders  bool     // a leader is among them
	synced   time.Duration

	unsynced atomic.Int64
	syncing  atomic.Bool
	cooled   atomic.Uint64
}

func (c *cooler) run(ctx context.Context) {
	ticker := time.NewTicker(coolEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.notes.news:
			c.notes.eachChanged(c.takeNews)
		case <-ticker.C:
			c.followWakes()
			if c.notes.on() {
				c.engine.replicas.Range(func(_, v any) bool { c.look(v.(*running)); return true })
			}
			c.syncNotes()
		}
		c.beginStops()
	}
}

// followWakes keeps the wakes a second, averaged over about two seconds.
func (c *cooler) followWakes() {
	woken := c.waker.woken.Load()
	c.wakeRate += (float64(woken-c.woken)/coolEvery.Seconds() - c.wakeRate) / 10
	c.woken = woken
}

// crowdAt is the crowd of a host with so many wakes a second.
func crowdAt(wakeRate float64) int {
	const walked = 1024 // replicas a second
	return max(int(walked/max(wakeRate, walked/crowd)), leastCrowd)
}

// beginStops runs a round's stops side by side, so that the engine lists its replicas once for many of them.
func (c *cooler) beginStops() {
	if stops, leaders := c.stops, c.leaders; len(stops) > 0 {
		c.stops, c.leaders = nil, false
		c.tasks.Go(func(context.Context) {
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

// takeNews lets a running replica follow its leader, and postpones the wake of a replica that has missed something.
func (c *cooler) takeNews(shard uint64) {
	p, r, ok := c.notes.own(shard)
	if v, runs := c.engine.replicas.Load(shard); runs {
		c.look(v.(*running))
	} else if note, _ := c.notes.Get(shard); ok && note.Cold && lagsBehind(c.roster, p, r, note) {
		c.notes.Postpone(shard)
	}
}

// lagsBehind says whether another full replica has reported a longer log than a stopped full replica has.
func lagsBehind(ros *fleetview.Roster, p catalog.Placement, own catalog.Replica, note cold.Note) bool {
	return own.Birth != catalog.BirthWitness && slices.ContainsFunc(p.Replicas, func(r catalog.Replica) bool {
		got, ok := ros.Reported(r.HostID, p.Shard)
		return ok && isFullVoter(r) && got.Replica == uint64(r.ID) && fleetview.CompareLogs(got, note.ShardReport) > 0
	})
}

// pressed says whether calls will soon be refused for the number of running replicas.
func (c *cooler) pressed() bool {
	running := c.engine.count()
	return running > c.cfg.MaxRunning*3/4 || running > lowMemoryRunning*3/4 && c.cfg.Memory.isLow()
}

func (c *cooler) crowded() bool {
	return c.engine.count() > min(crowdAt(c.wakeRate), c.cfg.MaxRunning/4)
}

// idleTime is how long a replica must have applied nothing before it wants to stop.
func (c *cooler) idleTime(shard uint64) time.Duration {
	switch {
	case c.pressed():
		return leastIdle
	case c.crowded():
		return leastIdle * c.notes.Patience(shard)
	}
	return c.cfg.ColdAfter * c.notes.Patience(shard)
}

// look judges a running replica, and stops it if its turn has come.
func (c *cooler) look(run *running) {
	p, _, ok := c.notes.own(run.shard)
	if !ok || run.idle.leaving.Load() || c.waker.underWay(run.shard) != nil {
		return
	}
	touched := run.idle.touched.Load()
	rest, due := c.rest(p, run, time.Duration(touched))
	if !c.notes.on() {
		rest = peer.RestBusy
	}
	run.idle.rest.Store(uint32(rest))
	own := c.runner.report(run)
	leaderHost, _ := c.roster.HostOf(run.shard, queue.ReplicaID(own.Leader))
	led, _ := c.roster.Reported(leaderHost, run.shard)
	switch {
	case run.witness:
		if rest != peer.RestBusy && c.nobodyLeads(p, own) {
			c.planStop(run, own, touched, nil)
		}
	case own.Leader == own.Replica:
		if own.DueMs = uint64(due); rest != peer.RestBusy && c.allAgree(p, own) {
			c.planStop(run, own, touched, nil)
		}
	case led.Cold && led.Replica == own.Leader && led.Term == own.Term:
		own.DueMs = led.DueMs
		wakeOthers := func() { c.engine.campaign(p, run, own.Term) }
		if rest == peer.RestBusy || led.LastIndex != own.LastIndex {
			wakeOthers()
		} else {
			c.planStop(run, own, touched, wakeOthers)
		}
	}
}

// planStop adds a replica to the round's stops. ifNeeded, unless nil, is called if the replica stays.
func (c *cooler) planStop(run *running, own peer.ShardReport, touched int64, ifNeeded func()) {
	early := max(2*c.idleTime(run.shard), min(wakeWorth, 2*c.cfg.ColdAfter))
	run.idle.leaving.Store(true)
	c.leaders = c.leaders || own.Leader == own.Replica
	c.stops = append(c.stops, func() {
		defer run.idle.leaving.Store(false)
		if !c.cool(run, own, touched, early) && ifNeeded != nil {
			ifNeeded()
		}
	})
}

// rest says whether a replica could stop, and when its shard has work again.
func (c *cooler) rest(p catalog.Placement, run *running, touched time.Duration) (_ peer.Rest, due queue.Stamp) {
	now := c.tasks.Uptime()
	idle := now - time.Duration(run.idle.applied.Load())
	if run.witness { // It applies nothing, so its messages count.
		idle = now - time.Duration(run.activity.stirred.Load())
	}
	if min(idle, now-touched) < leastIdle || len(c.standings.Of(run.shard)) > 0 || !c.settled(p) {
		return peer.RestBusy, 0
	}
	rest := peer.RestWilling
	if idle >= c.idleTime(run.shard) || idle >= wakeWorth && isUnused(run) {
		rest = peer.RestWanted
	}
	if run.witness {
		return rest, 0
	}
	ok := c.hasAppliedAll(run) && !c.cutter.logHolds.Holds(run.shard)
	if ok && c.cfg.MayCool != nil {
		due, ok = c.cfg.MayCool(run.shard, queue.Index(run.applied.Load()), c.pressed())
	}
	if !ok || !c.hasShortLog(run, rest) {
		return peer.RestBusy, 0
	}
	return rest, due
}

// isUnused says whether a shard has never had a message, and has no group. It runs only because it was created before
// the fleet let shards go cold: a later shard would be unborn.
func isUnused(run *running) bool {
	state, ok := run.state.get()
	return ok && state.Meta().Last == 0 && len(state.Groups()) == 0
}

// hasAppliedAll says whether a replica's whole log is committed, and its state has every command of that log.
func (c *cooler) hasAppliedAll(run *running) bool {
	marks, ok := c.engine.logMarks(run.shard)
	applied := run.applied.Load()
	if !ok || marks.Commit < marks.Last || max(applied, run.recovered.Load()) < run.received.Load() {
		return false
	}
	from := max(applied, marks.Snapshot) + 1
	if from > marks.Last {
		return true
	}
	log := c.engine.raftLog.Load()
	rest, _, err := log.IterateEntries(nil, 0, run.shard, uint64(run.id), from, marks.Last+1, mostColdLog)
	return err == nil && uint64(len(rest)) == marks.Last+1-from &&
		!slices.ContainsFunc(rest, func(e raftpb.Entry) bool { return len(e.Cmd) > 0 && !e.IsConfigChange() })
}

// hasShortLog says whether a replica's log may stay as it is. A wake reads the whole log, and nobody cuts the log of a
// cold replica. A longer log is cut first. It waits for a replica that is away, unless the host is crowded.
func (c *cooler) hasShortLog(run *running, rest peer.Rest) bool {
	log := c.engine.raftLog.Load()
	size := log.EntryBytes(run.shard, uint64(run.id))
	if size <= leastColdLog {
		return true
	}
	share := int64(c.cutter.disk.logBound()) / 2 / int64(max(c.roster.Catalog().MostLoad(), 1))
	limit := min(max(share, leastColdLog), mostColdLog)
	if size <= limit {
		return true
	}
	to := run.applied.Load()
	if rest != peer.RestWanted || run.cut.trimming.Load() ||
		c.cutter.cutIndexes(log, run)[pastNobody] < to && !c.crowded() {
		return false
	}
	if _, below := log.Prefix(run.shard, uint64(run.id), to-1, math.MaxInt64); size-below <= limit {
		to-- // That cut needs no further entry.
	}
	c.cutter.beginCut(log, plannedCut{shard: run.shard, maxIndex: to, bytes: math.MaxInt64})
	return false
}

// allAgree says whether every other full replica that is up is willing to stop where the leader is, and whether some
// replica wants to. A replica that could not hear of the stop would campaign.
func (c *cooler) allAgree(p catalog.Placement, own peer.ShardReport) bool {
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
func (c *cooler) nobodyLeads(p catalog.Placement, own peer.ShardReport) bool {
	return !slices.ContainsFunc(p.Replicas, func(r catalog.Replica) bool {
		if r.Birth == catalog.BirthWitness || r.State.Gone() || !c.roster.Up(r.HostID) {
			return false
		}
		got, ok := c.roster.Reported(r.HostID, p.Shard)
		return ok && !got.Cold || uint64(r.ID) == own.Leader && got.Term < own.Term
	})
}

// cool stops a replica, unless it was touched since it was judged. A wake within early makes it more patient.
func (c *cooler) cool(run *running, own peer.ShardReport, touched int64, early time.Duration) bool {
	if run.witness && !c.leaderIsCold(own) {
		own.Term = 0 // The leader may only be cut off, so each of its messages wakes the witness.
	}
	own.Cold, own.Rest, own.Starved = true, peer.RestBusy, false
	note := cold.Note{ShardReport: own, Settings: cold.SettingsOf(c.roster.Catalog(), run.shard)}
	stopped := c.runner.cool(run, func() bool {
		if !run.idle.touched.CompareAndSwap(touched, stopping) {
			return false
		}
		c.notes.Put(note, c.tasks.Uptime(), early)
		return true
	})
	if !stopped {
		return false
	}
	c.cooled.Add(1)
	if p, _ := c.roster.Placement(run.shard); own.Leader == own.Replica {
		for _, r := range p.Replicas {
			if c.roster.PeerCut(r.HostID) {
				c.notices.add(r.HostID, own)
			}
		}
	}
	if !run.witness {
		c.unsynced.Add(1)
		if err := c.notes.states.store.SetNote(run.shard, note.Encode()); err != nil {
			c.log.Debug("a note is not stored: the replica runs once after the next start", zap.Error(err))
		}
	}
	return true
}

func (c *cooler) leaderIsCold(own peer.ShardReport) bool {
	hostID, _ := c.roster.HostOf(own.Shard, queue.ReplicaID(own.Leader))
	got, _ := c.roster.Reported(hostID, own.Shard)
	return got.Cold && got.Term >= own.Term
}

// syncNotes makes many notes durable by one flush.
func (c *cooler) syncNotes() {
	now, unsynced := c.tasks.Uptime(), c.unsynced.Load()
	due := unsynced >= syncNotesAt || unsynced > 0 && now-c.synced >= syncNotesEvery
	if due && c.syncing.CompareAndSwap(false, true) {
		c.unsynced.Add(-unsynced)
		c.synced = now
		c.tasks.Go(func(context.Context) {
			defer c.syncing.Store(false)
			c.notes.states.store.Sync()
		})
	}
}
