package quiesce

import (
	"context"
	"maps"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/election"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
)

// watchEvery is how often the watcher checks the other hosts. A change there makes it check all replicas at once.
const watchEvery = 50 * time.Millisecond

// watcher keeps the shards awake in which Raft still has work, such as a lagging follower or a missing leader. It acts
// on states and not on events, so a wake that is lost is repeated. One goroutine owns it.
type watcher struct {
	*Quiescer
	hosts   map[uint64]contact
	changed time.Duration // the uptime at which the map w.hosts last changed
	next    time.Duration // the uptime at which all replicas are checked again
}

// contact is how well this host hears another host.
type contact struct {
	alive, silent bool // both are false if the host was never heard; a stalled host is silent
	heartbeats    bool
	cut           bool // the host is alive, but Raft messages do not pass in both directions
	process       uint64
}

// Watch keeps the shards awake that must not sleep, until ctx ends. It also tells the tracker which hosts are silent.
func (q *Quiescer) Watch(ctx context.Context) {
	w := &watcher{Quiescer: q}
	every := min(q.after/10, q.Silence)
	for ctx.Err() == nil {
		news := w.checkHosts()
		if now := q.now(); news || now >= w.next {
			w.next = now + every
			for run := range q.engine.Replicas() {
				w.check(run, news)
			}
		}
		task.Pause(ctx, min(watchEvery, every))
	}
}

// checkHosts reports whether the contact to any host has changed.
func (w *watcher) checkHosts() bool {
	hosts, silent := map[uint64]contact{}, map[uint64]bool{}
	for _, id := range w.roster.Others() {
		c := contact{heartbeats: w.Heartbeats.sleepsAlike(id), process: w.peers.Process(id)}
		judged := w.roster.Condition(id)
		c.alive, c.cut = judged.Works(), !judged.Linked
		if c.silent = !c.alive && c.process != 0; c.silent || c.cut {
			silent[id] = true
		}
		hosts[id] = c
	}
	if maps.Equal(hosts, w.hosts) {
		return false
	}
	w.hosts, w.changed = hosts, w.now()
	w.tracker.SetSilentHosts(silent)
	return true
}

// check wakes a replica that must not sleep. It does so long before the engine would quiesce the replica. The argument
// news is true if the watcher has just seen a change in how well it hears some other host.
//
// The watcher checks idle replicas once a second. As long as a shard must not sleep, check wakes it again whenever it
// has been idle for a quarter of w.after, the time after which the engine would quiesce it.
func (w *watcher) check(run *engine.Replica, news bool) {
	if run.Witness || !w.Allowed(run.Shard) {
		return
	}
	mayBeAsleep := w.mayBeAsleep(run)
	switch {
	case w.leftAwake(run):
		w.wake(run)
	case !mayBeAsleep && w.since(&activities.Of(run).active) < w.after/4:
	case !w.maySleep(run) && !(mayBeAsleep && w.yields(run)):
		w.wake(run)
	case news && mayBeAsleep:
		w.notify(run)
	}
}

// leftAwake reports whether a follower is still awake after its leader has fallen asleep. Such a follower would miss
// the heartbeats, and campaign. A wake of the shard resets the idle timers of all replicas at the same moment.
func (w *watcher) leftAwake(run *engine.Replica) bool {
	left := activities.Of(run).leaderQuiesced.Load()
	if left == 0 {
		return false
	}
	if due := time.Duration(left) + w.election/2; w.now() < due {
		w.next = min(w.next, due)
		return false
	}
	activities.Of(run).leaderQuiesced.CompareAndSwap(left, 0)
	return activities.Of(run).active.Load() < left && !w.quiesced(run)
}

// yields reports whether a follower should let another follower campaign first, after their leader has just fallen
// silent. If both were woken, both would campaign at their next tick, and might split the vote.
func (w *watcher) yields(run *engine.Replica) bool {
	due := w.changed + w.election
	leader, _ := w.engine.OwnLeader(run.Shard)
	hostID, _ := w.roster.HostOf(run.Shard, leader)
	if c, known := w.hosts[hostID]; !known || c.alive && c.heartbeats || w.now() >= due {
		return false
	}
	alive := map[uint64]bool{w.HostID: true}
	for id, c := range w.hosts {
		alive[id] = c.alive
	}
	p, _ := w.roster.Placement(run.Shard)
	if election.GoesFirst(p, run, leader, w.standings.Of(run.Shard), alive, w.roster.Catalog().Standby) {
		return false
	}
	w.next = min(w.next, due)
	return true
}

// maySleep reports whether Raft has nothing to do in a shard, as far as this host can tell. The leader and a quorum
// must be alive, and every replica on a live host must be up to date and able to sleep too.
//
// A replica must not sleep while it installs a snapshot. Falling asleep would wait for the install, and block a step
// worker that other shards need.
func (q *Quiescer) maySleep(run *engine.Replica) bool {
	own := q.engine.OwnReport(run)
	p, ok := q.roster.Placement(run.Shard)
	_, moves := q.roster.Catalog().Move(run.Shard)
	marks, _ := q.engine.LogMarks(run.Shard)
	if !ok || moves || own.Leader == 0 || marks.Commit < marks.Last {
		return false
	}
	voters, there, led := 0, 0, false
	for _, r := range p.Replicas {
		if r.State.Gone() {
			continue
		}
		alive := q.roster.Condition(r.HostID).Works()
		if alive && r.ID != run.ID && !q.isInStep(own, r) {
			return false
		}
		if r.Votes() {
			voters++
		}
		if r.Votes() && alive {
			there++
			led = led || r.ID == queue.ReplicaID(own.Leader)
		}
	}
	return led && there > voters/2
}

// isInStep reports whether another replica runs, has the same leader, term and indexes as this host's, and sleeps after
// the same idle time.
func (q *Quiescer) isInStep(own peer.ShardReport, r catalog.Replica) bool {
	got, ok := q.peers.Reported(r.HostID, own.Shard)
	switch {
	case !ok || got.Cold || !q.Heartbeats.sleepsAlike(r.HostID) || !q.roster.Reachable(r.HostID):
		return false
	case got.Replica != uint64(r.ID) || got.Leader != own.Leader || got.Term != own.Term:
		return false
	case r.Birth == catalog.BirthWitness: // After a restart a witness reports no entry until it saves one.
		return got.LastIndex == own.LastIndex || got.LastIndex == 0
	}
	return got.LastIndex == own.LastIndex && got.Applied == own.Applied
}
