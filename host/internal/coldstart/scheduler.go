package coldstart

import (
	"context"
	"maps"
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/cold"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/peer"
)

const (
	// scheduleEvery is how often the Scheduler checks the due times of the cold replicas.
	scheduleEvery = 100 * time.Millisecond
	// scheduledAtOnce bounds the Scheduler's wakes that are under way at the same time.
	scheduledAtOnce = 16
	// maxScheduled bounds the replicas that run because the Scheduler has woken them. Replicas that only catch up get
	// half of that number. A replica that still runs after scheduledFor has other work, and no longer counts.
	maxScheduled = SoftLimit
	scheduledFor = 10 * time.Second
	// followerDelayMs is how long after a due time a host wakes a shard that another host should have woken. A shard
	// without a quorum is tried again after the same time.
	followerDelayMs = 5000
	// laggardsEvery is how often a host looks for running replicas that lag behind its cold ones.
	laggardsEvery = 2 * time.Second
)

// Scheduler wakes the cold replicas that no call asks for. Those with a due time, such as that of a delayed message, go
// first. Then comes the backlog: the replicas that must run to catch up. The Scheduler leaves room for the wakes of
// calls.
type Scheduler struct {
	*env.Env
	cfg       Config
	engine    *engine.Engine
	summaries *Summaries
	roster    *fleetview.Roster
	peers     *peer.Peers
	waker     *Waker

	ready    task.Signal // is notified when a wake has ended, or another replica must catch up
	underWay atomic.Int64
	limiter  wakeLimiter // delays the decrement of s.underWay after a wake

	// Only the goroutine of Run uses the following fields.
	last      uint64                   // the shard that was last woken to catch up
	scheduled map[uint64]time.Duration // by shard, the time of each wake that counts for maxScheduled
}

// NewScheduler returns a Scheduler that wakes nothing before Run.
func NewScheduler(e *env.Env, o Options, waker *Waker) *Scheduler {
	return &Scheduler{
		Env: e, cfg: o.Config, engine: o.Engine, summaries: o.Summaries, roster: o.Roster, peers: o.Peers, waker: waker,
		ready: task.NewSignal(),
	}
}

// UnderWay returns the number of the scheduler's wakes that still occupy a slot.
func (s *Scheduler) UnderWay() int { return int(s.underWay.Load()) }

// LeavesCold reports whether the reconciler may leave a stopped replica alone. If that replica lags or has changed
// settings, LeavesCold queues a wake for it, and still returns true.
//
// If a queue's options have changed, its shard is woken once, because a shorter retention must also apply to an idle
// queue. The shard of a deleted queue is not woken.
func (s *Scheduler) LeavesCold(p catalog.Placement, r catalog.Replica) bool {
	v := s.roster.Catalog()
	if _, moves := v.Move(p.Shard); moves || !s.summaries.OnIn(v) || p.QueueID == 0 || p.Deleted || r.State.Gone() {
		return false
	}
	note, noted := s.summaries.Of(p.Shard, r)
	_, known := s.summaries.Get(p.Shard)
	switch {
	case known && !noted:
		return false // The replica has stopped because of a failure.
	case p.Unborn() || s.waker.underWay(p.Shard) != nil:
	case !noted || LagsBehind(s.roster, p, r, note):
		s.summaries.Postpone(p.Shard)
		s.ready.Notify()
	case r.Birth != catalog.BirthWitness && note.Settings != cold.SettingsOf(v, p.Shard):
		now, _ := s.engine.Clock.Wall()
		s.summaries.SetAlarm(p.Shard, max(uint64(now), 1), uint64(now))
	}
	return true
}

// Run wakes due and lagging replicas until ctx ends.
func (s *Scheduler) Run(ctx context.Context) {
	ticker := time.NewTicker(scheduleEvery)
	defer ticker.Stop()
	laggards := time.Tick(laggardsEvery)
	s.scheduled = map[uint64]time.Duration{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.ready:
		case <-ticker.C:
			maps.DeleteFunc(s.scheduled, s.hasEnded)
		case <-laggards:
			s.findLaggards()
		}
		for ctx.Err() == nil && s.summaries.On() && s.underWay.Load() < scheduledAtOnce && s.next() {
		}
	}
}

// findLaggards queues a wake of this host's cold replica if another host runs a full replica with a shorter log. The
// lagging replica may be unable to wake the shard itself: if it has missed the entry that made it a voter, it does not
// campaign.
func (s *Scheduler) findLaggards() {
	if !s.summaries.On() {
		return
	}
	for _, hostID := range s.roster.Others() {
		if !s.roster.Up(hostID) {
			continue
		}
		for _, shard := range s.peers.Running(hostID) {
			if s.isAheadOf(hostID, shard) {
				s.summaries.Postpone(shard)
			}
		}
	}
}

func (s *Scheduler) isAheadOf(hostID, shard uint64) bool {
	if _, runs := s.engine.SelfReplica(shard); runs || s.waker.underWay(shard) != nil {
		return false
	}
	p, own, ok := s.summaries.Own(shard)
	other, placed := p.OnHost(hostID)
	if !ok || !placed || !fleetview.IsFullVoter(own) || other.Birth == catalog.BirthWitness || other.State.Gone() {
		return false
	}
	note, noted := s.summaries.Of(shard, own)
	got, _ := s.roster.Reported(hostID, shard)
	return noted && !got.Cold && got.Replica == uint64(other.ID) && fleetview.CompareLogs(got, note.ShardReport) < 0
}

func (s *Scheduler) hasEnded(shard uint64, woken time.Duration) bool {
	_, runs := s.engine.SelfReplica(shard)
	return !runs && s.waker.underWay(shard) == nil || s.Tasks.Uptime()-woken > scheduledFor
}

// next wakes or postpones one shard. It returns false if no shard is due, or no further replica may run.
func (s *Scheduler) next() bool {
	stamp, err := s.engine.Clock.Wall()
	if s.engine.Count()+int(s.underWay.Load()) >= s.cfg.MaxRunning/2 || len(s.scheduled) >= maxScheduled {
		return false
	}
	if now := uint64(stamp); err == nil {
		if shard, due, ok := s.summaries.Ring(now); ok {
			_, leaderHost, _, _ := s.roster.Leader(shard)
			if leaderHost != s.HostID && now < due+followerDelayMs {
				s.summaries.SetAlarm(shard, due+followerDelayMs, due)
			} else if !s.wake(shard) {
				s.summaries.SetAlarm(shard, now+followerDelayMs, due)
			}
			return true
		}
	}
	if len(s.scheduled) >= maxScheduled/2 {
		return false
	}
	shard, ok := s.summaries.Next(s.last)
	if s.last = shard; ok && !s.wake(shard) {
		s.summaries.Postpone(shard)
		return false
	}
	return ok
}

// wake begins to wake a shard, and does not wait. It returns false if too many of the shard's hosts are down for an
// election.
func (s *Scheduler) wake(shard uint64) bool {
	p, _, ok := s.summaries.Own(shard)
	if _, runs := s.engine.SelfReplica(shard); runs || !ok {
		return true
	}
	if !s.roster.MayElect(p) {
		return false
	}
	if k, err := s.waker.begin(shard, byHost); err == nil {
		s.underWay.Add(1)
		s.scheduled[shard] = s.Tasks.Uptime()
		s.Tasks.Go(func(context.Context) {
			end := s.limiter.begin(func() { s.underWay.Add(-1); s.ready.Notify() })
			<-k.done
			end(s.engine.Count())
		})
	}
	return true
}
