package home

import (
	"context"
	"time"

	"github.com/tierq/tierq/queue"
)

// A home delivers from its own replica, which may lag behind the leader for the length of the home lease. The answer
// to an operator's command therefore waits until the homes have applied the command, or their leases have ended.

// appliedPoll is how often AwaitApplied looks at the applied index. A follower lags by a few milliseconds.
const appliedPoll = 2 * time.Millisecond

// AwaitApplied returns once every delivery that starts here takes the entries up to an index into account.
func (k *Keeper) AwaitApplied(ctx context.Context, index queue.Index) error {
	for k.o.Reader.Meta().Applied < index {
		select {
		case <-ctx.Done():
			return ended(ctx)
		case <-k.ctx.Done():
			return k.closedError()
		case <-time.After(appliedPoll):
		}
	}
	k.version.Add(1) // Readers see an entry just before Applied hears of it.
	for _, g := range k.list(nil) {
		g.mu.Lock() // A hand-out that has read the older state ends first.
		g.pump()
		g.mu.Unlock()
	}
	return nil
}

// LeaseWait is the time after which a replica that has not confirmed itself with a quorum delivers nothing.
func (k *Keeper) LeaseWait() time.Duration { return k.lease.wait() }

// FormerHomesWait is for how long a home that was replaced without its consent may still deliver.
func (k *Keeper) FormerHomesWait() time.Duration {
	return max(time.Duration(k.formerUntil.Load())-k.o.Boot(), 0)
}

// noteReplaced starts that time.
func (k *Keeper) noteReplaced() { k.formerUntil.Store(int64(k.o.Boot() + k.lease.wait())) }
