package host

import (
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/quarantine"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/peer"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/queue"
)

// The engine's constants, in election timeouts.
const (
	// sleepElections is how long a replica hears only heartbeats before the engine quiesces it.
	sleepElections = 20
	// graceElections is how long a quiesced replica answers heartbeats before one of them wakes it.
	graceElections = 2
)

// sleep lets idle shards sleep, and wakes them (host/DESIGN.md#sleep). The engine quiesces every idle replica, whatever
// the state of its shard, and does not wake it for a proposal or a lost leader. The host therefore follows each
// replica's idle time from outside, and wakes a shard by a quorum read, which every voter counts as activity.
type sleep struct {
	service
	engine    *engine
	peers     *peer.Peers
	roster    *fleetview.Roster
	standings *quarantine.Table
	copies    *copies

	election time.Duration // the shortest election timeout
	after    time.Duration // the idle time after which the engine quiesces a replica
	pulses   *pulses
}

// activity says when a replica last did what, as times since the host's start.
type activity struct {
	stirred atomic.Int64 // something restarted the engine's idle time
	woken   atomic.Int64 // that happened while the replica may have slept
	beat    atomic.Int64 // a heartbeat or its answer came
	dozed   atomic.Int64 // the engine said that the replica is quiesced
	left    atomic.Int64 // its leader said so of itself; 0: the watch has dealt with that
}

func newSleep(s service, e *engine, p *peer.Peers, r *fleetview.Roster, t *quarantine.Table, c *copies) *sleep {
	election := time.Duration(s.cfg.ElectionTicks) * s.cfg.RTT
	after := sleepElections * election
	return &sleep{
		service: s, engine: e, peers: p, roster: r, standings: t, copies: c, election: election, after: after,
		pulses: &pulses{
			service: s, peers: p, roster: r, after: after, last: map[uint64]pulse{}, lossy: map[uint64]bool{},
			onStops: p.TakeStops, stops: &stopNotices{added: task.NewBroadcast()},
		},
	}
}

func (s *sleep) now() time.Duration { return s.tasks.Uptime() }

func (s *sleep) since(at *atomic.Int64) time.Duration { return s.now() - time.Duration(at.Load()) }

// allowed says whether the engine may quiesce this host's replica of a shard.
func (s *sleep) allowed(shard uint64) bool { return !s.cfg.NoSleep && shard != catalog.ShardID }

// drowsy says whether a replica sleeps or is about to. It errs towards yes.
func (s *sleep) drowsy(run *running) bool {
	a := &run.activity
	return s.allowed(run.shard) &&
		(a.dozed.Load() > a.stirred.Load() || s.since(&a.stirred) >= s.after-graceElections*s.election)
}

// asleep says whether a replica is idle and its shard's heartbeats have stopped.
func (s *sleep) asleep(run *running) bool {
	a := &run.activity
	return s.allowed(run.shard) && s.since(&a.stirred) >= s.after && s.since(&a.beat) > s.election
}

// quiesced says whether the engine has told of a replica's sleep, and nothing has come since that would end it.
func (s *sleep) quiesced(run *running) bool {
	a := &run.activity
	dozed := a.dozed.Load()
	return dozed > a.stirred.Load() && time.Duration(a.beat.Load()-dozed) < graceElections*s.election
}

// stir notes that the engine's idle time of a replica begins anew.
func (s *sleep) stir(run *running) {
	was, now := s.drowsy(run), int64(s.now())
	run.activity.stirred.Store(now)
	if was {
		run.activity.woken.Store(now)
		s.tell(run)
	}
}

func (s *sleep) tell(run *running) {
	if s.cfg.OnWake != nil && !run.witness {
		s.cfg.OnWake(run.shard)
	}
}

// use wakes a replica, if it sleeps, before the engine is given work for it. It does not block.
func (s *sleep) use(run *running) {
	if s.drowsy(run) {
		s.wake(run)
	}
}

// wake restarts the idle time of all voters of a shard that this replica reaches. It does not block.
//
// A follower's election timer runs on during its sleep, so the follower campaigns at its first tick. That is right if
// its leader is lost. Otherwise the follower first gets the heartbeat that its leader would have sent.
func (s *sleep) wake(run *running) {
	if s.drowsy(run) {
		if leader, term := s.engine.ownLeader(run.shard); leader != run.id && s.trusts(run.shard, leader, term) {
			s.engine.inject(raftpb.Message{
				Type: raftpb.Heartbeat, ShardID: run.shard, To: uint64(run.id), From: uint64(leader), Term: term,
			})
		}
	}
	if !run.witness { // A witness cannot read, and never campaigns.
		if _, err := s.engine.askRead(run.shard, s.election); err != nil {
			return // The replica starts, stops or is full of reads. The watch comes back.
		}
	}
	s.stir(run)
}

// trusts says whether another replica's host has lately reported that replica as the leader of a term. The bound is
// half of the silence, so that no host still trusts a leader that another host has found silent.
func (s *sleep) trusts(shard uint64, leader queue.ReplicaID, term uint64) bool {
	hostID, ok := s.roster.HostOf(shard, leader)
	if leader == 0 || !ok {
		return false
	}
	_, since := s.roster.Alive(hostID)
	r, ok := s.peers.Reported(hostID, shard)
	return s.roster.Reachable(hostID) && since < s.cfg.Silence/2 &&
		ok && !r.Cold && r.Replica == uint64(leader) && r.Leader == r.Replica && r.Term == term
}

// messages follows what arrives for the engine, and drops what the engine must not get.
func (s *sleep) messages(next raftio.MessageHandler) raftio.MessageHandler {
	return func(batch raftpb.MessageBatch) {
		kept := batch.Requests[:0]
		for i := range batch.Requests {
			if m := &batch.Requests[i]; !s.pulses.take(batch.SourceAddress, m) && s.admits(m) {
				kept = append(kept, *m)
			}
		}
		if batch.Requests = kept; len(kept) > 0 {
			next(batch)
		}
	}
}

// replica returns this host's replica of a shard if it has that id and can sleep.
func (s *sleep) replica(shard, id uint64) (*running, bool) {
	v, _ := s.engine.replicas.Load(shard)
	run, ok := v.(*running)
	return run, ok && uint64(run.id) == id && s.allowed(shard)
}

func (s *sleep) admits(m *raftpb.Message) bool {
	run, ok := s.replica(m.ShardID, m.To)
	switch {
	case !ok:
	case m.Type == raftpb.Quiesce:
		return s.follows(run, queue.ReplicaID(m.From))
	case (m.Type == raftpb.Heartbeat || m.Type == raftpb.HeartbeatResp) && m.Hint == 0:
		run.activity.beat.Store(int64(s.now()))
	case m.Type == raftpb.RequestPreVote && s.keepsLeader(run, m):
		s.use(run)
		return false
	default:
		s.stir(run)
	}
	return true
}

// follows says whether a replica falls asleep because another one has. Only a leader takes its followers along, and
// only those that are nearly there: the engine would let any late message of any replica put a busy shard to sleep.
func (s *sleep) follows(run *running, from queue.ReplicaID) bool {
	if leader, _ := s.engine.ownLeader(run.shard); leader != from {
		return false
	}
	run.activity.left.Store(int64(s.now()))
	return s.drowsy(run) && s.calm(run)
}

// keepsLeader says whether a pre-vote must be dropped, as the engine drops it at a replica that hears its leader. A
// sleeping replica would grant it, and a host that restarts would take the lead of all its shards. A leader that has
// just woken would grant it too, until its next tick.
func (s *sleep) keepsLeader(run *running, m *raftpb.Message) bool {
	leader, term := s.engine.ownLeader(run.shard)
	switch {
	case m.Term <= term || uint64(leader) == m.From:
		return false
	case leader == run.id:
		return s.drowsy(run) || s.since(&run.activity.woken) < s.election
	}
	return s.drowsy(run) && s.trusts(run.shard, leader, term)
}

// sent notes the replicas that tell others of their sleep.
func (s *sleep) sent(batch raftpb.MessageBatch) {
	for i := range batch.Requests {
		if m := &batch.Requests[i]; m.Type == raftpb.Quiesce {
			if run, ok := s.replica(m.ShardID, m.From); ok {
				run.activity.dozed.Store(int64(s.now()))
			}
		}
	}
}
