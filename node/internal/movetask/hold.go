package movetask

import (
	"context"
	"time"

	"github.com/tierq/tierq/host/catalog"
)

// holdLease is for how long the hold of a backup stands without a renewal.
const holdLease = 20 * time.Second

// renewals has the time at which this leader of the catalog first saw the last renewal of each hold, by the command
// that ends the hold. The times are monotonic, so no wall clock ends a hold.
type renewals map[catalog.EndHold]time.Time

// after returns the renewals of the present holds.
func (r renewals) after(holds map[uint64]catalog.Hold, now time.Time) renewals {
	next := make(renewals, len(holds))
	for id, h := range holds {
		end := catalog.EndHold{ID: id, Renewed: h.Renewed}
		if next[end] = r[end]; r[end].IsZero() {
			next[end] = now
		}
	}
	return next
}

// endLapsedHolds ends the holds of backups that have died. The next call makes up for one that fails.
func (d *driver) endLapsedHolds(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, reportEvery)
	defer cancel()
	for end, seen := range d.renewals {
		if time.Since(seen) > holdLease {
			_, _ = d.Member.Change(ctx, &end)
		}
	}
}

// outlastHold returns when no backup holds a queue, or ctx has ended.
func (o Options) outlastHold(ctx context.Context, q catalog.Queue) {
	for o.Member.Held(q) != nil && sleep(ctx, idlePause, nil) {
	}
}
