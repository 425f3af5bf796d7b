package quiesce

import (
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/quarantine"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/internal/tracker"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
)

// These are dragonboat's own constants, in election timeouts.
const (
	// quiesceElections is how long a replica hears only heartbeats before the engine quiesces it.
	quiesceElections = 20
	// graceElections is how long a quiesced replica answers heartbeats before one of them wakes it.
	graceElections = 2
)

// Quiescer lets idle shards sleep, and wakes them. Dragonboat quiesces every idle replica, whatever the state of its
// shard, and does not wake it for a proposal or a lost leader. The Quiescer therefore mirrors each replica's idle timer
// by watching its messages. It wakes a shard by a quorum read, which every voter counts as activity.
//
// Ticks are most of a sleeping replica's cost, so the default tick is 100 ms. The interval at which dragonboat's
// workers reload their list of replicas stays at 200 ms, because a replica's start may wait for the next reload.
type Quiescer struct {
	*env.Env
	engine    *engine.Engine
	peers     *peer.Peers
	roster    *fleetview.Roster
	standings *quarantine.Table
	tracker   *tracker.Tracker
	noSleep   bool
	onWake    func(shard uint64)

	election   time.Duration // the shortest election timeout
	after      time.Duration // the idle time after which the engine quiesces a replica
	Heartbeats *Heartbeats
}

// activity mirrors dragonboat's idle timer of one replica. Each field is the host's uptime at the last such event.
type activity struct {
	active         atomic.Int64 // a message or a read has reset the idle timer
	woken          atomic.Int64 // the timer was reset while the replica may have been asleep
	heartbeat      atomic.Int64 // a Raft heartbeat or its response has arrived
	quiesced       atomic.Int64 // the replica has announced that it is quiesced
	leaderQuiesced atomic.Int64 // its leader has announced the same; the watcher resets this to 0
}

// activities holds the activity of each replica.
var activities = engine.NewSlot[activity]()

// Options are the parts and settings that a Quiescer uses.
type Options struct {
	Engine    *engine.Engine
	Peers     *peer.Peers
	Roster    *fleetview.Roster
	Standings *quarantine.Table
	Tracker   *tracker.Tracker
	// NoSleep and OnWake are those of host.Config.
	NoSleep bool
	OnWake  func(shard uint64)
}

// New returns a Quiescer and its Heartbeats. The caller runs Watch and Heartbeats.Run.
func New(e *env.Env, o Options) *Quiescer {
	election := time.Duration(e.ElectionTicks) * e.RTT
	after := quiesceElections * election
	return &Quiescer{
		Env: e, engine: o.Engine, peers: o.Peers, roster: o.Roster, standings: o.Standings, tracker: o.Tracker,
		noSleep: o.NoSleep, onWake: o.OnWake, election: election, after: after,
		Heartbeats: &Heartbeats{
			Env: e, peers: o.Peers, roster: o.Roster, noSleep: o.NoSleep, after: after,
			last: map[uint64]heartbeat{}, lossy: map[uint64]bool{},
			onStops: o.Peers.TakeStops, stops: &stopNotices{added: task.NewBroadcast()},
		},
	}
}

// OnStart begins the idle time of a replica that is about to start.
func (q *Quiescer) OnStart(run *engine.Replica) { activities.Of(run).active.Store(int64(q.now())) }

// ActiveAt returns the uptime at which a replica last got a message other than a heartbeat, or else was started.
func ActiveAt(run *engine.Replica) time.Duration {
	return time.Duration(activities.Of(run).active.Load())
}

func (q *Quiescer) now() time.Duration { return q.Tasks.Uptime() }

func (q *Quiescer) since(at *atomic.Int64) time.Duration { return q.now() - time.Duration(at.Load()) }

// Allowed reports whether the engine may quiesce this host's replica of a shard.
func (q *Quiescer) Allowed(shard uint64) bool { return !q.noSleep && shard != catalog.ShardID }

// mayBeAsleep reports whether a replica sleeps or is about to. In doubt, it returns true.
func (q *Quiescer) mayBeAsleep(run *engine.Replica) bool {
	a := activities.Of(run)
	return q.Allowed(run.Shard) &&
		(a.quiesced.Load() > a.active.Load() || q.since(&a.active) >= q.after-graceElections*q.election)
}

// Asleep reports whether a replica is idle and its shard's heartbeats have stopped.
func (q *Quiescer) Asleep(run *engine.Replica) bool {
	a := activities.Of(run)
	return q.Allowed(run.Shard) && q.since(&a.active) >= q.after && q.since(&a.heartbeat) > q.election
}

// quiesced reports whether the replica has announced its sleep, and no message has arrived since that would wake it.
func (q *Quiescer) quiesced(run *engine.Replica) bool {
	a := activities.Of(run)
	dozed := a.quiesced.Load()
	return dozed > a.active.Load() && time.Duration(a.heartbeat.Load()-dozed) < graceElections*q.election
}

// markActive records that dragonboat has reset a replica's idle timer. It calls OnWake if the replica may have slept.
func (q *Quiescer) markActive(run *engine.Replica) {
	was, now := q.mayBeAsleep(run), int64(q.now())
	activities.Of(run).active.Store(now)
	if was {
		activities.Of(run).woken.Store(now)
		q.notify(run)
	}
}

func (q *Quiescer) notify(run *engine.Replica) {
	if q.onWake != nil && !run.Witness {
		q.onWake(run.Shard)
	}
}

// Use wakes a replica, if it sleeps, before the engine is given work for it. It does not block.
func (q *Quiescer) Use(run *engine.Replica) {
	if q.mayBeAsleep(run) {
		q.wake(run)
	}
}

// wake resets the idle timers of all voters of a shard that this replica reaches. It does not block.
//
// A follower's election timer runs on during its sleep, so a woken follower campaigns at its first tick. That is right
// if its leader is lost. If the leader is known to be alive, wake first injects the heartbeat that the leader would
// have sent.
func (q *Quiescer) wake(run *engine.Replica) {
	if q.mayBeAsleep(run) {
		if leader, term := q.engine.OwnLeader(run.Shard); leader != run.ID && q.trusts(run.Shard, leader, term) {
			q.engine.Inject(raftpb.Message{
				Type: raftpb.Heartbeat, ShardID: run.Shard, To: uint64(run.ID), From: uint64(leader), Term: term,
			})
		}
	}
	if !run.Witness { // A witness cannot read, and never campaigns.
		if _, err := q.engine.RequestRead(run.Shard, q.election); err != nil {
			return // The replica is starting, stopping, or has too many reads. The watcher tries again.
		}
	}
	q.markActive(run)
}

// trusts reports whether the given leader's host has recently reported that this replica still leads the shard in the
// given term. "Recently" means within half of q.Silence, the time after which a host counts as silent. The shorter
// limit ensures that no host still trusts a leader that another host has already found silent.
func (q *Quiescer) trusts(shard uint64, leader queue.ReplicaID, term uint64) bool {
	hostID, ok := q.roster.HostOf(shard, leader)
	if leader == 0 || !ok {
		return false
	}
	_, since := q.roster.Alive(hostID)
	r, ok := q.peers.Reported(hostID, shard)
	return q.roster.Reachable(hostID) && since < q.Silence/2 &&
		ok && !r.Cold && r.Replica == uint64(leader) && r.Leader == r.Replica && r.Term == term
}

// Messages wraps the handler of arriving messages. It updates the idle timers, takes out the host heartbeats, and drops
// the messages that would wrongly put a replica to sleep or depose a sleeping leader.
func (q *Quiescer) Messages(next raftio.MessageHandler) raftio.MessageHandler {
	return func(batch raftpb.MessageBatch) {
		kept := batch.Requests[:0]
		for i := range batch.Requests {
			if m := &batch.Requests[i]; !q.Heartbeats.receive(batch.SourceAddress, m) && q.admits(m) {
				kept = append(kept, *m)
			}
		}
		if batch.Requests = kept; len(kept) > 0 {
			next(batch)
		}
	}
}

// replica returns this host's replica of a shard if it has that id and can sleep.
func (q *Quiescer) replica(shard, id uint64) (*engine.Replica, bool) {
	run, ok := q.engine.Replica(shard)
	return run, ok && uint64(run.ID) == id && q.Allowed(shard)
}

func (q *Quiescer) admits(m *raftpb.Message) bool {
	run, ok := q.replica(m.ShardID, m.To)
	switch {
	case !ok:
	case m.Type == raftpb.Quiesce:
		return q.follows(run, queue.ReplicaID(m.From))
	case (m.Type == raftpb.Heartbeat || m.Type == raftpb.HeartbeatResp) && m.Hint == 0:
		activities.Of(run).heartbeat.Store(int64(q.now()))
	case m.Type == raftpb.RequestPreVote && q.keepsLeader(run, m):
		q.Use(run)
		return false
	default:
		q.markActive(run)
	}
	return true
}

// follows reports whether a Quiesce message may put a replica to sleep. Only a leader's message may, and only if the
// follower is about to sleep anyway. Dragonboat would let any late Quiesce message of any replica put a busy shard to
// sleep.
func (q *Quiescer) follows(run *engine.Replica, from queue.ReplicaID) bool {
	if leader, _ := q.engine.OwnLeader(run.Shard); leader != from {
		return false
	}
	activities.Of(run).leaderQuiesced.Store(int64(q.now()))
	return q.mayBeAsleep(run) && q.maySleep(run)
}

// keepsLeader reports whether this host must drop a pre-vote request, so that a sleeping leader is not deposed.
//
// Dragonboat ignores a pre-vote request only at a replica that has recently heard from its leader. A sleeping replica
// gets no heartbeats, so it would grant the request. A host that restarts could then take over the leadership of all
// its shards. A leader that has just woken would also grant the request, until its next tick.
func (q *Quiescer) keepsLeader(run *engine.Replica, m *raftpb.Message) bool {
	leader, term := q.engine.OwnLeader(run.Shard)
	switch {
	case m.Term <= term || uint64(leader) == m.From:
		return false
	case leader == run.ID:
		return q.mayBeAsleep(run) || q.since(&activities.Of(run).woken) < q.election
	}
	return q.mayBeAsleep(run) && q.trusts(run.Shard, leader, term)
}

// Sent looks at the messages that the engine sends, and records the replicas that announce their sleep.
func (q *Quiescer) Sent(batch raftpb.MessageBatch) {
	for i := range batch.Requests {
		if m := &batch.Requests[i]; m.Type == raftpb.Quiesce {
			if run, ok := q.replica(m.ShardID, m.From); ok {
				activities.Of(run).quiesced.Store(int64(q.now()))
			}
		}
	}
}
