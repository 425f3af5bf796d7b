package partition

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/tierq/tierq/internal/ctxtime"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// Replicas reaches the other replicas of the shard.
type Replicas interface {
	// AwaitApplied is Partition.AwaitApplied on another replica.
	AwaitApplied(ctx context.Context, replica queue.ReplicaID, index queue.Index) error
}

// AwaitApplied is home.Keeper.AwaitApplied.
func (p *Partition) AwaitApplied(ctx context.Context, index queue.Index) error {
	return p.keeper.AwaitApplied(ctx, index)
}

// awaitHomes returns once no home of some groups delivers from a state older than this replica's. A home that does not
// answer is waited out, because its next quorum read brings it up to date.
func (p *Partition) awaitHomes(ctx context.Context, groups ...queue.GroupInfo) error {
	index, begun := p.reader.Meta().Applied, time.Now()
	var homes []queue.ReplicaID
	var former time.Duration
	for _, g := range groups {
		if !g.Released {
			former = p.keeper.FormerHomesWait()
		}
		if g.Home != 0 && !slices.Contains(homes, g.Home) {
			homes = append(homes, g.Home)
		}
	}
	lease, cancel := context.WithTimeout(ctx, p.keeper.LeaseWait())
	defer cancel()
	var all sync.WaitGroup
	for _, replica := range homes {
		all.Go(func() {
			if replica == p.self && p.AwaitApplied(lease, index) == nil {
				return
			}
			if p.replicas.AwaitApplied(lease, replica, index) != nil {
				<-lease.Done()
			}
		})
	}
	all.Wait()
	if ctxtime.Sleep(ctx, former-time.Since(begun)); ctx.Err() != nil {
		return code.Maybe(code.DeadlineExceeded, ctx.Err(),
			"the change is stored, but a group's home may not follow it for another second")
	}
	return nil
}

// awaitHome is awaitHomes for the group, which may have been deleted or moved since it was read.
func (g Group) awaitHome(ctx context.Context) error {
	if now, ok := g.p.reader.Group(g.info.ID); ok {
		return g.p.awaitHomes(ctx, now)
	}
	return g.p.awaitHomes(ctx, g.info)
}
