package partition

import (
	"context"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/home"
)

// Quotas holds a partition to the quotas of its tenant. The methods of fleet.Quotas describe each call.
type Quotas interface {
	Leases(shard uint64) *home.Account
	HasByteQuota(shard uint64) bool
	AdmitMove(ctx context.Context, leases, toHost uint64) error
	GroupsChanged(ctx context.Context, shard uint64, u queue.Usage)
}

const (
	// upkeepEvery is how often a partition gives back what counts against a quota without need.
	upkeepEvery = time.Second
	// forgetCommands bounds the commands of one upkeep. Each forgets up to 1,024 dedup ids.
	forgetCommands = 16
)

// upkeep keeps the counts of one partition true while no call comes. The partition's housekeeper drives it.
type upkeep struct {
	*Partition
	next    time.Time
	applied queue.Index // at the last look
	busy    atomic.Bool
}

// look starts what is due. Reads and proposals run beside the housekeeper, which must stay free to replace homes.
func (u *upkeep) look(ctx context.Context, now time.Time) {
	if now.Before(u.next) {
		return
	}
	u.next = now.Add(upkeepEvery)
	u.keeper.Trim()
	before := u.applied
	u.applied = u.reader.Meta().Applied
	forgets := u.applied == before && u.leads() && u.quotas.HasByteQuota(u.shard)
	if (forgets || !u.reader.DedupsCounted()) && u.busy.CompareAndSwap(false, true) {
		u.done.Go(func() {
			defer u.busy.Store(false)
			if err := u.correctBytes(ctx); err != nil && ctx.Err() == nil {
				u.log.Warn("the bytes charged to the tenant are not up to date", zap.Error(err))
			}
		})
	}
}

// correctBytes completes the count of dedup ids, or has apply forget what has run out. A tenant that is over its quota
// publishes nothing, so no other command would free these bytes.
func (u *upkeep) correctBytes(ctx context.Context) error {
	if !u.reader.DedupsCounted() {
		return u.reader.CountDedups(ctx.Err)
	}
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	for range forgetCommands {
		now := u.raft.Stamp()
		if overdue, err := u.reader.Overdue(now); !overdue {
			return err
		}
		u.metrics.chores.Inc()
		if _, err := u.propose(ctx, &queue.Retention{Stamp: now}); err != nil {
			return err
		}
	}
	return nil
}
