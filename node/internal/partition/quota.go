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
	AdmitFiring(ctx context.Context, shard uint64, messages int) error
	GroupsChanged(ctx context.Context, shard uint64, u queue.Usage)
}

// upkeepEvery is how often a partition gives back what counts against a quota without need.
const upkeepEvery = time.Second

// upkeep keeps the counts of one partition true while no call comes. The partition's housekeeper drives it.
type upkeep struct {
	*Partition
	next    time.Time
	applied queue.Index // at the last look
	busy    atomic.Bool
}

// look starts what is due. The count runs beside the housekeeper, which must stay free to replace homes.
func (u *upkeep) look(ctx context.Context, now time.Time) {
	if now.Before(u.next) {
		return
	}
	u.next = now.Add(upkeepEvery)
	u.keeper.Trim()
	before := u.applied
	u.applied = u.reader.Meta().Applied
	if u.applied == before && u.leads() && u.quotas.HasByteQuota(u.shard) {
		// A tenant that is over its quota publishes nothing, so only a chore forgets what has run out.
		if overdue, _ := u.reader.Overdue(u.raft.Stamp()); overdue {
			u.moved.Store(true)
		}
	}
	if !u.reader.DedupsCounted() && u.busy.CompareAndSwap(false, true) {
		u.done.Go(func() {
			defer u.busy.Store(false)
			if err := u.reader.CountDedups(ctx.Err); err != nil && ctx.Err() == nil {
				u.log.Warn("the bytes charged to the tenant are not up to date", zap.Error(err))
			}
		})
	}
}
