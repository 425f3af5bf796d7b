package node

import (
	"context"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/queue"
)

const (
	// upkeepEvery is how often a desk gives back what counts against a quota without need.
	upkeepEvery = time.Second
	// forgetCommands bounds the commands of one upkeep. Each forgets up to 1,024 dedup ids.
	forgetCommands = 16
)

// chargedState is the part of the state that the byte quota needs; *queue.QueueStateMachine is one.
type chargedState interface {
	DedupsCounted() bool
	CountDedups(canceled func() error) error
	Overdue(now queue.Stamp) (bool, error)
}

var _ chargedState = (*queue.QueueStateMachine)(nil)

// upkeep keeps the counts of one desk true while no call comes. The desk's housekeeper drives it.
type upkeep struct {
	*desk
	next    time.Time
	applied queue.Index // at the last look
	busy    atomic.Bool
}

// look starts what is due. Reads and proposals run beside the housekeeper, which must stay free to replace homes.
func (u *upkeep) look(ctx context.Context, now time.Time) {
	if u.owner == nil || now.Before(u.next) {
		return
	}
	u.next = now.Add(upkeepEvery)
	u.keeper.Trim()
	before := u.applied
	u.applied = u.reader.Meta().Applied
	state, ok := u.reader.(chargedState)
	if !ok {
		return
	}
	forgets := u.applied == before && u.leads() && u.owner.hasByteQuota()
	if (forgets || !state.DedupsCounted()) && u.busy.CompareAndSwap(false, true) {
		u.done.Go(func() {
			defer u.busy.Store(false)
			if err := u.correctBytes(ctx, state); err != nil && ctx.Err() == nil {
				u.log.Warn("the bytes charged to the tenant are not up to date", zap.Error(err))
			}
		})
	}
}

// correctBytes completes the count of dedup ids, or has apply forget what has run out. A tenant that is over its quota
// publishes nothing, so no other command would free these bytes.
func (u *upkeep) correctBytes(ctx context.Context, state chargedState) error {
	if !state.DedupsCounted() {
		return state.CountDedups(ctx.Err)
	}
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	for range forgetCommands {
		now := u.raft.Stamp()
		if overdue, err := state.Overdue(now); !overdue {
			return err
		}
		u.metrics.chores.Inc()
		if _, err := u.propose(ctx, &queue.Retention{Stamp: now}); err != nil {
			return err
		}
	}
	return nil
}
