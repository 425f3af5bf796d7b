package host

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/tierq/tierq/host/internal/moves"
	"github.com/tierq/tierq/host/internal/roster"
	"github.com/tierq/tierq/host/internal/standing"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/queue"
)

// itemTimeout bounds what one shard may cost the reconcile loop.
const itemTimeout = 10 * time.Second

// itemsAtOnce bounds the shards that are worked on at the same time: a shard may wait for its leader, or for the catalog, and
// the others must not wait with it.
const itemsAtOnce = 16

// reconciler makes this host's replicas what the catalog says. This file has its loop, and reconcileshard.go its rules.
type reconciler struct {
	service
	status    *roster.Status
	engine    *engine
	journal   *datadir.Journal
	roster    *roster.Roster
	catalog   *roster.Client
	standings *standing.Table
	copies    *copies
	troubles  *troubles
	planner   *moves.Planner
	isolation *isolation
	runner    *runner
	catchUp   *catchUp
	mover     *moves.Mover

	// beforeRemovedReport, if not nil, may keep the removal of a replica's data from the catalog: a test's crash.
	beforeRemovedReport func(shard uint64, id queue.ReplicaID) error

	slots chan struct{}

	mu    sync.Mutex
	items map[uint64]*item
}

// item is one shard.
type item struct {
	busy  bool // a goroutine works on it
	again bool // and must do so once more

	failures int  // rounds in a row that failed for what passes by itself
	waiting  bool // a goroutine waits to visit it again

	// What it complains of, since when, and whether that was logged.
	text  string
	since time.Time
	said  bool
}

// run makes this host run what the catalog says, on every change and every few seconds.
func (c *reconciler) run(ctx context.Context) {
	for {
		for _, p := range c.roster.OwnPlacements() {
			if !c.rests(p) {
				c.visit(ctx, p.Shard)
			}
		}
		c.forget(c.roster.Catalog())
		wait := c.cfg.ReconcileInterval
		wait += time.Duration((rand.Float64() - 0.5) * 0.2 * float64(wait))
		timer := time.NewTimer(wait)
		select {
		case <-ctx.Done():
			timer.Stop()
			return
		case <-c.reconcile:
		case <-timer.C:
		}
		timer.Stop()
	}
}

// rests says whether there is nothing to do for a shard, nor to say of it: what most shards of a round are.
func (c *reconciler) rests(p catalog.Placement) bool {
	c.mu.Lock()
	it := c.items[p.Shard]
	quiet := it != nil && !it.busy && it.text == "" && it.failures == 0
	c.mu.Unlock()
	return quiet && c.settled(p)
}

// visit has a shard worked on, by a goroutine of its own.
func (c *reconciler) visit(ctx context.Context, shard uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	it, ok := c.items[shard]
	if !ok {
		it = &item{}
		c.items[shard] = it
	}
	if it.busy {
		it.again = true
		return
	}
	it.busy = true
	c.tasks.Go(func(context.Context) { c.work(ctx, shard) })
}

// work reconciles a shard until nobody asks for it again.
func (c *reconciler) work(ctx context.Context, shard uint64) {
	select {
	case c.slots <- struct{}{}:
		defer func() { <-c.slots }()
	case <-ctx.Done():
		return
	}
	for again := true; again && ctx.Err() == nil; {
		err := c.once(ctx, shard)
		if errors.Is(err, errBusyReplica) {
			task.Pause(ctx, 10*time.Millisecond)
		}
		again = c.finish(ctx, shard, err)
	}
}

// retryFirst is the pause before a shard is visited again whose round failed for what passes by itself; it doubles up to the
// interval. A new leader, for one, refuses reads until it has committed something: without this its members would be added
// only at the next interval, and until then a queue of two full replicas survives no crash.
const retryFirst = 50 * time.Millisecond

// retrySoonLocked has a shard visited again after a pause.
func (c *reconciler) retrySoonLocked(ctx context.Context, shard uint64, it *item) {
	wait := c.cfg.ReconcileInterval
	if d := retryFirst << min(it.failures, 10); d < wait {
		wait = d
	}
	it.failures++
	if it.waiting {
		return
	}
	it.waiting = true
	c.tasks.Go(func(context.Context) {
		task.Pause(ctx, wait)
		c.mu.Lock()
		it.waiting = false
		c.mu.Unlock()
		c.visit(ctx, shard)
	})
}

// once reconciles a shard as the catalog has it now.
func (c *reconciler) once(ctx context.Context, shard uint64) error {
	p, ok := c.roster.Placement(shard)
	if !ok {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, itemTimeout)
	defer cancel()
	return c.reconcileShard(ctx, p)
}

// finish takes up what a round said, and returns whether there must be another one.
func (c *reconciler) finish(ctx context.Context, shard uint64, err error) (again bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	it := c.items[shard]
	if ctx.Err() == nil {
		c.complain(shard, it, err)
	}
	switch {
	case ctx.Err() == nil && moves.IsTransient(err):
		c.retrySoonLocked(ctx, shard, it)
	case err == nil:
		it.failures = 0
	}
	again = it.again || errors.Is(err, errBusyReplica)
	it.busy, it.again = again, false
	return again
}

// complainAfter is how long something that passes, like an election, may last before it is a warning.
const complainAfter = 10 * time.Second

// complain logs what a round said of a shard: once, and what may pass by itself only when it does not.
func (c *reconciler) complain(shard uint64, it *item, err error) {
	if err == nil {
		if it.said {
			c.log.Info("shard is as the catalog has it", zap.Uint64("shard", shard))
		}
		it.text, it.said = "", false
		return
	}
	if it.text != err.Error() {
		it.text, it.since, it.said = err.Error(), time.Now(), false
	}
	passing := errors.Is(err, errBusyReplica) || moves.IsTransient(err)
	if it.said || passing && time.Since(it.since) < complainAfter {
		return
	}
	it.said = true
	c.log.Warn("shard is not as the catalog has it", zap.Uint64("shard", shard), zap.Error(err))
}
