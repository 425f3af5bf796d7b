package partition

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/node/internal/assign"
	"github.com/tierq/tierq/queue"
)

const (
	// housekeepTick is how often a housekeeper looks; an idle shard then costs two atomic loads.
	housekeepTick = 250 * time.Millisecond
	// housekeepTickMany is the same in the profile many-shards.
	housekeepTickMany = time.Second
	// housekeepAsleep is the same while the shard sleeps and nothing is due. The shard's wake ends the pause.
	housekeepAsleep = 10 * time.Second
	// followTicks is how many of them pass between two looks at a shard that another host leads; news of a leader wakes it.
	followTicks = 4
)

// housekeep runs while the replica runs. On every host it looks after the replica's own homes. While this host leads
// the shard, it also brings the shard's options to the catalog's, replaces homes, fires schedules, and proposes the
// state's chores. An idle shard writes nothing.
func (p *Partition) housekeep(ctx context.Context) {
	tick := p.tick
	timer := time.NewTimer(tick)
	defer timer.Stop()
	k := &housekeeper{Partition: p, balancer: &balancer{
		candidates: p.candidates, log: p.log, metrics: p.metrics, propose: p.propose, release: p.keeper.ReleaseAll,
	}}
	defer k.balancer.tasks.Wait()
	counts := &upkeep{Partition: p}
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-p.wake:
			p.configured.Store(false)
		}
		counts.look(ctx, time.Now())
		replicas := k.lookAtHomes(ctx, time.Now())
		if p.leads() {
			p.QuorumState()
			k.round(ctx, replicas)
			k.noteRest()
			timer.Reset(k.untilFiring(k.pause(time.Now())))
		} else {
			next := followTicks * tick
			if p.level.isReadOnly(p.boot()) {
				p.probe()
				next = tick
			} else if p.gate.unsettled() || p.leases.starved(time.Now()) {
				next = tick
			} else if p.asleep(p.shard) {
				next = housekeepAsleep
			}
			k.balancer.follow(time.Now())
			p.resting.Store(nil)
			p.timers.forget()
			k.sqsDelay = sqsDelay{} // Another leader may see other delays meanwhile.
			timer.Reset(next)
		}
	}
}

type housekeeper struct {
	*Partition
	known      []queue.GroupInfo
	from       queue.Address // where the look for expired messages goes on; 0: from the beginning
	again      queue.Stamp   // see queue.Chores.Again
	hurried    bool          // work is left, and goes on at nextChores
	clean      resting       // the last look that found no chore
	patience   patience
	lastChores time.Time
	nextChores time.Time
	nextRest   time.Time
	nextForget time.Time
	gone       map[queue.Producer]bool // outboxes whose source was gone at the last look
	balancer   *balancer
	sqsDelay   sqsDelay
}

// pause is the time until a leader's next round. A sleeping shard is looked at when its next chore is due.
func (k *housekeeper) pause(now time.Time) time.Duration {
	if k.hurried {
		return min(k.nextChores.Sub(now), k.tick)
	}
	busy := k.hasChores() || !k.configured.Load() || k.balancer.busy() || k.gate.unsettled() || k.sqsDelay.open()
	if busy || k.quorum.Load() != QuorumHealthy || !k.asleep(k.shard) {
		return k.tick
	}
	wait := min(housekeepAsleep, k.nextRest.Sub(now), k.balancer.lead.NextLook().Sub(now))
	if k.again != 0 {
		ms := k.again - min(k.again, k.expiryTime())
		wait = min(wait, time.Duration(min(ms, queue.Stamp(housekeepAsleep.Milliseconds())))*time.Millisecond)
	}
	return max(wait, k.tick)
}

// untilFiring shortens a pause to the next time of a schedule.
func (k *housekeeper) untilFiring(pause time.Duration) time.Duration {
	switch next, now := k.timers.nextDue(), k.raft.Wall(); {
	case !k.timers.current.Load() || now == 0:
		return min(pause, k.tick)
	case next == 0 || next > now+queue.Stamp(pause.Milliseconds()):
		return pause
	default:
		return time.Duration(next-min(next, now)) * time.Millisecond
	}
}

// lookAtHomes does what a leader and a follower do alike, and returns the replicas as it has found them.
func (k *housekeeper) lookAtHomes(ctx context.Context, now time.Time) assign.Shard {
	replicas := k.candidates.now()
	leader, host, _, _ := k.raft.Leader()
	k.gate.look(now, k.fleet.Unconfirmed(k.shard), replicas, Replica{leader, host}, k.fleet)
	k.raft.SetStarved(k.leases.starved(now) || k.gate.unsteady)
	k.readGroups()
	k.balancer.releaseHomes(ctx, now, replicas, k.known)
	return replicas
}

func (k *housekeeper) readGroups() {
	if k.groups.Swap(false) || k.known == nil {
		k.known = k.reader.Groups()
	}
}

func (k *housekeeper) round(ctx context.Context, replicas assign.Shard) {
	k.balancer.passLead(ctx, time.Now(), replicas)
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	// The next round finds again whatever a change of leader has dropped.
	_, _, term, _ := k.raft.Leader()
	defer context.AfterFunc(k.leadership.of(term), cancel)()
	if !k.configured.Load() {
		if err := k.configure(ctx); err != nil {
			k.log.Debug("options not brought to the catalog's yet", zap.Error(err))
		}
	}
	k.readGroups()
	if k.balancer.replaceHomes(ctx, time.Now(), replicas, k.known) {
		k.groups.Store(true)
	}
	if err := k.raiseLevel(ctx); err != nil {
		k.log.Debug("format level not raised yet", zap.Error(err))
	}
	if q, ok := k.fleet.View().QueueOfShard(k.shard); ok {
		k.moveDelayed(ctx, q)
	}
	k.fire(ctx)
	k.chores(ctx)
	k.forget(ctx)
}
