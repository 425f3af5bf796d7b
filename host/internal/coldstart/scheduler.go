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
	// scheduleEvery is how often a host looks at the due times of its cold replicas.
	scheduleEvery = 100 * time.Millisecond
	// scheduledAtOnce bounds the wakes under way that no caller waits for.
	scheduledAtOnce = 16
	// maxScheduled bounds the replicas that run because of such a wake. The backlog gets half of them. A replica that
	// still runs after rousedFor has other work, and counts no more.
	maxScheduled = SoftLimit
	scheduledFor = 10 * time.Second
	// followerDelayMs is how long after a due time the hosts that would not lead a shard wake it. A shard without a
	// quorum is looked at again after that time too.
	followerDelayMs = 5000
	// laggardsEvery is how often a host looks for running replicas that lag behind its cold ones.
	laggardsEvery = 2 * time.Second
)

// Scheduler wakes the cold replicas that nobody calls for: first those with a due time, and then the backlog. It leaves
// ready for the wakes of calls.
type Scheduler struct {
	*env.Env
	cfg       Config
	engine    *engine.Engine
	summaries *Summaries
	roster    *fleetview.Roster
	peers     *peer.Peers
	waker     *Waker

	ready    task.Signal // a wake has ended, or the backlog has grown
	underWay atomic.Int64
	limiter  wakeLimiter // of underWay

	// Only run uses these.
	last      uint64                   // the shard of the backlog that was woken last
	scheduled map[uint64]time.Duration // the uptime of each wake that counts for mostRoused
}

// NewScheduler returns a Scheduler that wakes nothing before Run.
func NewScheduler(e *env.Env, o Options, waker *Waker) *Scheduler {
	return &Scheduler{
		Env: e, cfg: o.Config, engine: o.Engine, summaries: o.Summaries, roster: o.Roster, peers: o.Peers, waker: waker,
		ready: task.NewSignal(),
	}
}

// UnderWay returns the number of the scheduler's wakes that still occupy a slot.
func (o *Scheduler) UnderWay() int { return int(o.underWay.Load()) }

// LeavesCold says whether a replica that does not run stays so. If the replica has work, the work gets its turn.
func (o *Scheduler) LeavesCold(p catalog.Placement, r catalog.Replica) bool {
	v := o.roster.Catalog()
	if _, moves := v.Move(p.Shard); moves || !o.summaries.OnIn(v) || p.QueueID == 0 || p.Deleted || r.State.Gone() {
		return false
	}
	note, noted := o.summaries.Of(p.Shard, r)
	_, known := o.summaries.Get(p.Shard)
	switch {
	case known && !noted:
		return false // It has stopped in trouble.
	case p.Unborn() || o.waker.underWay(p.Shard) != nil:
	case !noted || LagsBehind(o.roster, p, r, note):
		o.summaries.Postpone(p.Shard)
		o.ready.Notify()
	case r.Birth != catalog.BirthWitness && note.Settings != cold.SettingsOf(v, p.Shard):
		now, _ := o.engine.Clock.Wall()
		o.summaries.SetAlarm(p.Shard, max(uint64(now), 1), uint64(now))
	}
	return true
}

func (o *Scheduler) Run(ctx context.Context) {
	ticker := time.NewTicker(scheduleEvery)
	defer ticker.Stop()
	laggards := time.Tick(laggardsEvery)
	o.scheduled = map[uint64]time.Duration{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-o.ready:
		case <-ticker.C:
			maps.DeleteFunc(o.scheduled, o.hasEnded)
		case <-laggards:
			o.findLaggards()
		}
		for ctx.Err() == nil && o.summaries.On() && o.underWay.Load() < scheduledAtOnce && o.next() {
		}
	}
}

// findLaggards adds a cold replica to the backlog if another host runs a full replica with a shorter log. That replica
// may be unable to wake the shard: it does not campaign if it has missed its own promotion.
func (o *Scheduler) findLaggards() {
	if !o.summaries.On() {
		return
	}
	for _, hostID := range o.roster.Others() {
		if !o.roster.Up(hostID) {
			continue
		}
		for _, shard := range o.peers.Running(hostID) {
			if o.isAheadOf(hostID, shard) {
				o.summaries.Postpone(shard)
			}
		}
	}
}

func (o *Scheduler) isAheadOf(hostID, shard uint64) bool {
	if _, runs := o.engine.SelfReplica(shard); runs || o.waker.underWay(shard) != nil {
		return false
	}
	p, own, ok := o.summaries.Own(shard)
	other, placed := p.OnHost(hostID)
	if !ok || !placed || !fleetview.IsFullVoter(own) || other.Birth == catalog.BirthWitness || other.State.Gone() {
		return false
	}
	note, noted := o.summaries.Of(shard, own)
	got, _ := o.roster.Reported(hostID, shard)
	return noted && !got.Cold && got.Replica == uint64(other.ID) && fleetview.CompareLogs(got, note.ShardReport) < 0
}

func (o *Scheduler) hasEnded(shard uint64, woken time.Duration) bool {
	_, runs := o.engine.SelfReplica(shard)
	return !runs && o.waker.underWay(shard) == nil || o.Tasks.Uptime()-woken > scheduledFor
}

// next deals with one shard, and returns false if none has its turn now.
func (o *Scheduler) next() bool {
	stamp, err := o.engine.Clock.Wall()
	if o.engine.Count()+int(o.underWay.Load()) >= o.cfg.MaxRunning/2 || len(o.scheduled) >= maxScheduled {
		return false
	}
	if now := uint64(stamp); err == nil {
		if shard, due, ok := o.summaries.Ring(now); ok {
			_, leaderHost, _, _ := o.roster.Leader(shard)
			if leaderHost != o.HostID && now < due+followerDelayMs {
				o.summaries.SetAlarm(shard, due+followerDelayMs, due)
			} else if !o.wake(shard) {
				o.summaries.SetAlarm(shard, now+followerDelayMs, due)
			}
			return true
		}
	}
	if len(o.scheduled) >= maxScheduled/2 {
		return false
	}
	shard, ok := o.summaries.Next(o.last)
	if o.last = shard; ok && !o.wake(shard) {
		o.summaries.Postpone(shard)
		return false
	}
	return ok
}

// wake returns false if the shard has no quorum.
func (o *Scheduler) wake(shard uint64) bool {
	p, _, ok := o.summaries.Own(shard)
	if _, runs := o.engine.SelfReplica(shard); runs || !ok {
		return true
	}
	if !o.roster.MayElect(p) {
		return false
	}
	if k, err := o.waker.begin(shard, byHost); err == nil {
		o.underWay.Add(1)
		o.scheduled[shard] = o.Tasks.Uptime()
		o.Tasks.Go(func(context.Context) {
			end := o.limiter.begin(func() { o.underWay.Add(-1); o.ready.Notify() })
			<-k.done
			end(o.engine.Count())
		})
	}
	return true
}
