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

// The engine's constants, in election timeouts.
const (
	// quiesceElections is how long a replica hears only heartbeats before the engine quiesces it.
	quiesceElections = 20
	// graceElections is how long a quiesced replica answers heartbeats before one of them wakes it.
	graceElections = 2
)

// Quiescer lets idle shards sleep, and wakes them (DESIGN.md). The engine quiesces every idle replica, whatever
// the state of its shard, and does not wake it for a proposal or a lost leader. The host therefore follows each
// replica's idle time from outside, and wakes a shard by a quorum read, which every voter counts as activity.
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

// activity says when a replica last did what, as times since the host's start.
type activity struct {
	active         atomic.Int64 // something restarted the engine's idle time
	woken          atomic.Int64 // that happened while the replica may have slept
	heartbeat      atomic.Int64 // a heartbeat or its answer came
	quiesced       atomic.Int64 // the engine said that the replica is quiesced
	leaderQuiesced atomic.Int64 // its leader said so of itself; 0: the watch has dealt with that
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
func (s *Quiescer) OnStart(run *engine.Replica) { activities.Of(run).active.Store(int64(s.now())) }

// ActiveAt returns the uptime at which a replica last got a message other than a heartbeat, or else was started.
func ActiveAt(run *engine.Replica) time.Duration {
	return time.Duration(activities.Of(run).active.Load())
}

func (s *Quiescer) now() time.Duration { return s.Tasks.Uptime() }

func (s *Quiescer) since(at *atomic.Int64) time.Duration { return s.now() - time.Duration(at.Load()) }

// Allowed says whether the engine may quiesce this host's replica of a shard.
func (s *Quiescer) Allowed(shard uint64) bool { return !s.noSleep && shard != catalog.ShardID }

// mayBeAsleep says whether a replica sleeps or is about to. It errs towards yes.
func (s *Quiescer) mayBeAsleep(run *engine.Replica) bool {
	a := activities.Of(run)
	return s.Allowed(run.Shard) &&
		(a.quiesced.Load() > a.active.Load() || s.since(&a.active) >= s.after-graceElections*s.election)
}

// Asleep says whether a replica is idle and its shard's heartbeats have stopped.
func (s *Quiescer) Asleep(run *engine.Replica) bool {
	a := activities.Of(run)
	return s.Allowed(run.Shard) && s.since(&a.active) >= s.after && s.since(&a.heartbeat) > s.election
}

// quiesced says whether the engine has told of a replica's sleep, and nothing has come since that would end it.
func (s *Quiescer) quiesced(run *engine.Replica) bool {
	a := activities.Of(run)
	dozed := a.quiesced.Load()
	return dozed > a.active.Load() && time.Duration(a.heartbeat.Load()-dozed) < graceElections*s.election
}

// markActive notes that the engine's idle time of a replica begins anew.
func (s *Quiescer) markActive(run *engine.Replica) {
	was, now := s.mayBeAsleep(run), int64(s.now())
	activities.Of(run).active.Store(now)
	if was {
		activities.Of(run).woken.Store(now)
		s.notify(run)
	}
}

func (s *Quiescer) notify(run *engine.Replica) {
	if s.onWake != nil && !run.Witness {
		s.onWake(run.Shard)
	}
}

// Use wakes a replica, if it sleeps, before the engine is given work for it. It does not block.
func (s *Quiescer) Use(run *engine.Replica) {
	if s.mayBeAsleep(run) {
		s.wake(run)
	}
}

// wake restarts the idle time of all voters of a shard that this replica reaches. It does not block.
//
// A follower's election timer runs on during its sleep, so the follower campaigns at its first tick. That is right if
// its leader is lost. Otherwise the follower first gets the heartbeat that its leader would have sent.
func (s *Quiescer) wake(run *engine.Replica) {
	if s.mayBeAsleep(run) {
		if leader, term := s.engine.OwnLeader(run.Shard); leader != run.ID && s.trusts(run.Shard, leader, term) {
			s.engine.Inject(raftpb.Message{
				Type: raftpb.Heartbeat, ShardID: run.Shard, To: uint64(run.ID), From: uint64(leader), Term: term,
			})
		}
	}
	if !run.Witness { // A witness cannot read, and never campaigns.
		if _, err := s.engine.RequestRead(run.Shard, s.election); err != nil {
			return // The replica starts, stops or is full of reads. The watch comes back.
		}
	}
	s.markActive(run)
}

// trusts says whether another replica's host has lately reported that replica as the leader of a term. The bound is
// half of the silence, so that no host still trusts a leader that another host has found silent.
func (s *Quiescer) trusts(shard uint64, leader queue.ReplicaID, term uint64) bool {
	hostID, ok := s.roster.HostOf(shard, leader)
	if leader == 0 || !ok {
		return false
	}
	_, since := s.roster.Alive(hostID)
	r, ok := s.peers.Reported(hostID, shard)
	return s.roster.Reachable(hostID) && since < s.Silence/2 &&
		ok && !r.Cold && r.Replica == uint64(leader) && r.Leader == r.Replica && r.Term == term
}

// Messages follows what arrives for the engine, and drops what the engine must not get.
func (s *Quiescer) Messages(next raftio.MessageHandler) raftio.MessageHandler {
	return func(batch raftpb.MessageBatch) {
		kept := batch.Requests[:0]
		for i := range batch.Requests {
			if m := &batch.Requests[i]; !s.Heartbeats.receive(batch.SourceAddress, m) && s.admits(m) {
				kept = append(kept, *m)
			}
		}
		if batch.Requests = kept; len(kept) > 0 {
			next(batch)
		}
	}
}

// replica returns this host's replica of a shard if it has that id and can sleep.
func (s *Quiescer) replica(shard, id uint64) (*engine.Replica, bool) {
	run, ok := s.engine.Replica(shard)
	return run, ok && uint64(run.ID) == id && s.Allowed(shard)
}

func (s *Quiescer) admits(m *raftpb.Message) bool {
	run, ok := s.replica(m.ShardID, m.To)
	switch {
	case !ok:
	case m.Type == raftpb.Quiesce:
		return s.follows(run, queue.ReplicaID(m.From))
	case (m.Type == raftpb.Heartbeat || m.Type == raftpb.HeartbeatResp) && m.Hint == 0:
		activities.Of(run).heartbeat.Store(int64(s.now()))
	case m.Type == raftpb.RequestPreVote && s.keepsLeader(run, m):
		s.Use(run)
		return false
	default:
		s.markActive(run)
	}
	return true
}

// follows says whether a replica falls asleep because another one has. Only a leader takes its followers along, and
// only those that are nearly there: the engine would let any late message of any replica put a busy shard to sleep.
func (s *Quiescer) follows(run *engine.Replica, from queue.ReplicaID) bool {
	if leader, _ := s.engine.OwnLeader(run.Shard); leader != from {
		return false
	}
	activities.Of(run).leaderQuiesced.Store(int64(s.now()))
	return s.mayBeAsleep(run) && s.maySleep(run)
}

// keepsLeader says whether a pre-vote must be dropped, as the engine drops it at a replica that hears its leader. A
// sleeping replica would grant it, and a host that restarts would take the lead of all its shards. A leader that has
// just woken would grant it too, until its next tick.
func (s *Quiescer) keepsLeader(run *engine.Replica, m *raftpb.Message) bool {
	leader, term := s.engine.OwnLeader(run.Shard)
	switch {
	case m.Term <= term || uint64(leader) == m.From:
		return false
	case leader == run.ID:
		return s.mayBeAsleep(run) || s.since(&activities.Of(run).woken) < s.election
	}
	return s.mayBeAsleep(run) && s.trusts(run.Shard, leader, term)
}

// Sent notes the replicas that tell others of their sleep.
func (s *Quiescer) Sent(batch raftpb.MessageBatch) {
	for i := range batch.Requests {
		if m := &batch.Requests[i]; m.Type == raftpb.Quiesce {
			if run, ok := s.replica(m.ShardID, m.From); ok {
				activities.Of(run).quiesced.Store(int64(s.now()))
			}
		}
	}
}
