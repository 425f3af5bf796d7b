package partition

import (
	"context"
	"maps"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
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
	// replaceEvery bounds how often one group's home is proposed to be replaced.
	replaceEvery = time.Second
	// missingFor is how long an alive host may be without the home's replica: reports come every 300 ms, and a
	// replica that starts again takes a moment.
	missingFor = 3 * time.Second
)

// housekeep runs while the replica runs and acts only while this host leads the shard: it brings the shard's options to
// the catalog's, replaces homes whose host is silent, fires schedules, and proposes the state's chores. An idle shard
// writes nothing.
func (p *Partition) housekeep(ctx context.Context) {
	tick := p.tick
	timer := time.NewTimer(tick)
	defer timer.Stop()
	k := &housekeeper{Partition: p, replaced: map[queue.GroupID]time.Time{}, missing: map[queue.GroupID]time.Time{}}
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
		if p.leads() {
			p.QuorumState()
			k.round(ctx)
			k.noteRest()
			timer.Reset(k.untilFiring(k.pause(time.Now())))
		} else {
			next := followTicks * tick
			if p.level.isReadOnly(p.boot()) {
				p.probe()
				next = tick
			} else if p.asleep(p.shard) {
				next = housekeepAsleep
			}
			k.follow(time.Now())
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
	replaced   map[queue.GroupID]time.Time
	missing    map[queue.GroupID]time.Time // since when the home's replica is not there
	from       queue.Address               // where the look for expired messages goes on; 0: from the beginning
	again      queue.Stamp                 // see queue.Chores.Again
	hurried    bool                        // work is left, and goes on at nextChores
	clean      resting                     // the last look that found no chore
	patience   patience
	nextChores time.Time
	nextRest   time.Time
	nextForget time.Time
	gone       map[queue.Producer]bool // outboxes whose source was gone at the last look
	balance    balance
	sqsDelay   sqsDelay
}

// pause is the time until a leader's next round. A sleeping shard is looked at when its next chore is due.
func (k *housekeeper) pause(now time.Time) time.Duration {
	if k.hurried {
		return min(k.nextChores.Sub(now), k.tick)
	}
	busy := k.hasChores() || !k.configured.Load() || k.balance.result != nil || k.sqsDelay.open()
	if busy || k.quorum.Load() != QuorumHealthy || !k.asleep(k.shard) {
		return k.tick
	}
	wait := min(housekeepAsleep, k.nextRest.Sub(now), k.balance.next.Sub(now))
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

func (k *housekeeper) round(ctx context.Context) {
	k.handOver(ctx, time.Now())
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
	if k.groups.Swap(false) || k.known == nil {
		k.known = k.reader.Groups()
		maps.DeleteFunc(k.missing, func(id queue.GroupID, _ time.Time) bool { _, ok := k.reader.Group(id); return !ok })
	}
	k.replaceHomes(ctx)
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

// replaceHomes proposes a new home for every group whose home's host is silent or gone.
func (k *housekeeper) replaceHomes(ctx context.Context) {
	now := time.Now()
	for _, g := range k.known {
		if !k.absent(g, now) || now.Sub(k.replaced[g.ID]) < replaceEvery {
			continue
		}
		next := k.spread(g.Name)
		if next == 0 || next == g.Home {
			continue
		}
		k.replaced[g.ID] = time.Now()
		k.metrics.homesReplaced.Inc()
		k.log.Info("home is silent: proposing another one", event.Is("home-silent"), zap.String("group", g.Name), zap.Uint64("home", uint64(g.Home)),
			zap.Uint64("next", uint64(next)), zap.Uint64("epoch", uint64(g.Epoch)))
		res, err := k.propose(ctx, &queue.Home{
			Stamp: k.raft.Stamp(), Group: g.ID, ExpectedHome: g.Home, ExpectedEpoch: g.Epoch, NewHome: next,
		})
		if err == nil {
			err = Refusal(res)
		}
		if err != nil {
			k.log.Info("home not replaced", zap.String("group", g.Name), zap.Error(err))
		}
		k.groups.Store(true)
	}
}

// absent says whether a group's home cannot serve: at once when its host is silent or gone from the shard, and after
// missingFor when the host is there but its replica is not (stopped, or it does not open).
func (k *housekeeper) absent(g queue.GroupInfo, now time.Time) bool {
	host, ok := k.hostOf(g.Home)
	if !ok || !k.fleet.Alive(host) || k.fleet.Withholds(host, k.shard) {
		return true
	}
	if k.fleet.Serves(host, k.shard) {
		delete(k.missing, g.ID)
		return false
	}
	since, ok := k.missing[g.ID]
	if !ok {
		k.missing[g.ID] = now
		return false
	}
	return now.Sub(since) >= missingFor
}
