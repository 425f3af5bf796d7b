package host

import (
	"context"
	"maps"
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/cold"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/peer"
)

const (
	// rouseEvery is how often a host looks at the due times of its cold replicas.
	rouseEvery = 100 * time.Millisecond
	// rousesAtOnce bounds the wakes under way that no caller waits for.
	rousesAtOnce = 16
	// mostRoused bounds the replicas that run because of such a wake. The backlog gets half of them. A replica that
	// still runs after rousedFor has other work, and counts no more.
	mostRoused = crowd
	rousedFor  = 10 * time.Second
	// secondTurnMs is how long after a due time the hosts that would not lead a shard wake it. A shard without a
	// quorum is looked at again after that time too.
	secondTurnMs = 5000
	// laggardsEvery is how often a host looks for running replicas that lag behind its cold ones.
	laggardsEvery = 2 * time.Second
)

// rouser wakes the cold replicas that nobody calls for: first those with a due time, and then the backlog. It leaves
// room for the wakes of calls.
type rouser struct {
	service
	engine *engine
	notes  *notes
	roster *fleetview.Roster
	peers  *peer.Peers
	waker  *waker

	room     task.Signal // a wake has ended, or the backlog has grown
	underWay atomic.Int64
	pacer    wakePacer // of underWay

	// Only run uses these.
	last   uint64                   // the shard of the backlog that was woken last
	roused map[uint64]time.Duration // the uptime of each wake that counts for mostRoused
}

// leavesCold says whether a replica that does not run stays so. If the replica has work, the work gets its turn.
func (o *rouser) leavesCold(p catalog.Placement, r catalog.Replica) bool {
	v := o.roster.Catalog()
	if _, moves := v.Move(p.Shard); moves || !o.notes.onIn(v) || p.QueueID == 0 || p.Deleted || r.State.Gone() {
		return false
	}
	note, noted := o.notes.of(p.Shard, r)
	_, known := o.notes.Get(p.Shard)
	switch {
	case known && !noted:
		return false // It has stopped in trouble.
	case p.Unborn() || o.waker.underWay(p.Shard) != nil:
	case !noted || lagsBehind(o.roster, p, r, note):
		o.notes.Postpone(p.Shard)
		o.room.Notify()
	case r.Birth != catalog.BirthWitness && note.Settings != cold.SettingsOf(v, p.Shard):
		now, _ := o.engine.clock.Wall()
		o.notes.SetAlarm(p.Shard, max(uint64(now), 1), uint64(now))
	}
	return true
}

func (o *rouser) run(ctx context.Context) {
	ticker := time.NewTicker(rouseEvery)
	defer ticker.Stop()
	laggards := time.Tick(laggardsEvery)
	o.roused = map[uint64]time.Duration{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-o.room:
		case <-ticker.C:
			maps.DeleteFunc(o.roused, o.hasEnded)
		case <-laggards:
			o.findLaggards()
		}
		for ctx.Err() == nil && o.notes.on() && o.underWay.Load() < rousesAtOnce && o.next() {
		}
	}
}

// findLaggards adds a cold replica to the backlog if another host runs a full replica with a shorter log. That replica
// may be unable to wake the shard: it does not campaign if it has missed its own promotion.
func (o *rouser) findLaggards() {
	if !o.notes.on() {
		return
	}
	for _, hostID := range o.roster.Others() {
		if !o.roster.Up(hostID) {
			continue
		}
		for _, shard := range o.peers.Running(hostID) {
			if o.isAheadOf(hostID, shard) {
				o.notes.Postpone(shard)
			}
		}
	}
}

func (o *rouser) isAheadOf(hostID, shard uint64) bool {
	if _, runs := o.engine.SelfReplica(shard); runs || o.waker.underWay(shard) != nil {
		return false
	}
	p, own, ok := o.notes.own(shard)
	other, placed := p.OnHost(hostID)
	if !ok || !placed || !isFullVoter(own) || other.Birth == catalog.BirthWitness || other.State.Gone() {
		return false
	}
	note, noted := o.notes.of(shard, own)
	got, _ := o.roster.Reported(hostID, shard)
	return noted && !got.Cold && got.Replica == uint64(other.ID) && fleetview.CompareLogs(got, note.ShardReport) < 0
}

func (o *rouser) hasEnded(shard uint64, woken time.Duration) bool {
	_, runs := o.engine.SelfReplica(shard)
	return !runs && o.waker.underWay(shard) == nil || o.tasks.Uptime()-woken > rousedFor
}

// next deals with one shard, and returns false if none has its turn now.
func (o *rouser) next() bool {
	stamp, err := o.engine.clock.Wall()
	if o.engine.count()+int(o.underWay.Load()) >= o.cfg.MaxRunning/2 || len(o.roused) >= mostRoused {
		return false
	}
	if now := uint64(stamp); err == nil {
		if shard, due, ok := o.notes.Ring(now); ok {
			_, leaderHost, _, _ := o.roster.Leader(shard)
			if leaderHost != o.cfg.HostID && now < due+secondTurnMs {
				o.notes.SetAlarm(shard, due+secondTurnMs, due)
			} else if !o.wake(shard) {
				o.notes.SetAlarm(shard, now+secondTurnMs, due)
			}
			return true
		}
	}
	if len(o.roused) >= mostRoused/2 {
		return false
	}
	shard, ok := o.notes.Next(o.last)
	if o.last = shard; ok && !o.wake(shard) {
		o.notes.Postpone(shard)
		return false
	}
	return ok
}

// wake returns false if the shard has no quorum.
func (o *rouser) wake(shard uint64) bool {
	p, _, ok := o.notes.own(shard)
	if _, runs := o.engine.SelfReplica(shard); runs || !ok {
		return true
	}
	if !o.roster.MayElect(p) {
		return false
	}
	if k, err := o.waker.begin(shard, byHost); err == nil {
		o.underWay.Add(1)
		o.roused[shard] = o.tasks.Uptime()
		o.tasks.Go(func(context.Context) {
			end := o.pacer.begin(func() { o.underWay.Add(-1); o.room.Notify() })
			<-k.done
			end(o.engine.count())
		})
	}
	return true
}
