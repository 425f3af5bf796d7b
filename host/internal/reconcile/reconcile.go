package reconcile

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/catchup"
	"github.com/tierq/tierq/host/internal/coldstart"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/lifecycle"
	"github.com/tierq/tierq/host/internal/moves"
	"github.com/tierq/tierq/host/internal/quarantine"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/internal/tracker"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
)

// itemTimeout bounds what one shard may cost the reconcile loop.
const itemTimeout = 10 * time.Second

// itemsAtOnce bounds the shards that are worked on at the same time: a shard may wait for its leader, or for the catalog, and
// the others must not wait with it.
const itemsAtOnce = 16

// Reconciler makes this host's replicas what the catalog says. This file has its loop, and reconcileshard.go its rules.
type Reconciler struct {
	*env.Env
	status    *fleetview.Status
	engine    *engine.Engine
	journal   *datadir.Journal
	roster    *fleetview.Roster
	catalog   *fleetview.Client
	standings *quarantine.Table
	tracker   *tracker.Tracker
	failures  *lifecycle.Failures
	planner   *moves.Planner
	isolation *lifecycle.Isolation
	runner    *lifecycle.Runner
	catchUp   *catchup.Manager
	mover     *moves.Mover
	peers     *peer.Peers
	summaries *coldstart.Summaries
	waker     *coldstart.Waker
	scheduler *coldstart.Scheduler

	// beforeRemovedReport, if not nil, may keep the removal of a replica's data from the catalog: a test's crash.
	beforeRemovedReport func(shard uint64, id queue.ReplicaID) error

	wake task.Signal // a shard is marked

	mu      sync.Mutex
	marked  map[uint64]bool
	items   map[uint64]*item
	urgent  []uint64 // the busy items that no worker has yet
	normal  []uint64 // the same, after those
	workers int
}

// item is a shard that has work, or trouble.
type item struct {
	busy  bool // it is in the line, or a worker has it
	again bool // and must do so once more

	failures int  // rounds in a row that failed for what passes by itself
	waiting  bool // a goroutine waits to visit it again
	lost     bool // only a change of the catalog helps

	// What it complains of, since when, and whether that was logged.
	text   string
	since  time.Time
	logged bool
}

// Run makes this host run what the catalog says. It looks at all replicas only at the start, or if the catalog does not
// remember its changes. Otherwise it looks at what has changed, and every few seconds at what runs or has trouble.
func (rc *Reconciler) Run(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	var seen *catalog.View
	for routine := true; ; {
		changed, v := rc.roster.Changed(), rc.roster.Catalog()
		for _, shard := range rc.candidates(seen, v, routine) {
			if p, ok := rc.roster.Placement(shard); ok && !rc.hasNoWork(p) {
				rc.visit(ctx, shard)
			}
		}
		rc.summaries.SetListed()
		if seen = v; routine {
			rc.forget(v)
			wait := rc.ReconcileInterval
			timer.Reset(wait + time.Duration((rand.Float64()-0.5)*0.2*float64(wait)))
		}
		select {
		case <-ctx.Done():
			return
		case <-rc.Reconcile:
			routine = true
		case <-timer.C:
			routine = true
		case <-changed:
			routine = false
		case <-rc.wake:
			routine = false
		}
	}
}

// candidates returns the shards of one round; seen is the view of the last round, or nil.
func (rc *Reconciler) candidates(seen, v *catalog.View, routine bool) (shards []uint64) {
	known := seen != nil && rc.summaries.OnIn(seen) == rc.summaries.OnIn(v)
	if known {
		shards, known = v.ChangedSince(seen.Version())
	}
	if !known {
		shards = v.ShardsOf(rc.HostID)
	}
	if routine || seen != v {
		shards = append(shards, catalog.ShardID)
	}
	if routine {
		shards = slices.AppendSeq(shards, maps.Keys(rc.standings.All()))
		for run := range rc.engine.Replicas() {
			shards = append(shards, run.Shard)
		}
	}
	rc.mu.Lock()
	for shard, it := range rc.items {
		if !routine {
			break
		} else if !it.lost && !it.busy {
			shards = append(shards, shard)
		}
	}
	shards = slices.AppendSeq(shards, maps.Keys(rc.marked))
	clear(rc.marked)
	rc.mu.Unlock()
	slices.Sort(shards)
	return slices.Compact(shards)
}

// Revisit has the next round look at a shard. It does not block.
func (rc *Reconciler) Revisit(shard uint64) {
	rc.mu.Lock()
	rc.marked[shard] = true
	rc.mu.Unlock()
	rc.wake.Notify()
}

// hasNoWork says whether there is nothing to do for a shard, nor to say of it: what most shards of a round are.
func (rc *Reconciler) hasNoWork(p catalog.Placement) bool {
	rc.mu.Lock()
	quiet := rc.items[p.Shard] == nil
	rc.mu.Unlock()
	return quiet && rc.settled(p)
}

// visit has a shard worked on. The catalog and the shards that run go first, because many cold ones may have work.
func (rc *Reconciler) visit(ctx context.Context, shard uint64) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	it, ok := rc.items[shard]
	if !ok {
		it = &item{}
		rc.items[shard] = it
	}
	if it.busy {
		it.again = true
		return
	}
	it.busy = true
	if _, runs := rc.engine.SelfReplica(shard); runs || shard == catalog.ShardID {
		rc.urgent = append(rc.urgent, shard)
	} else {
		rc.normal = append(rc.normal, shard)
	}
	if rc.workers < itemsAtOnce {
		rc.workers++
		rc.Tasks.Go(func(context.Context) {
			for shard, ok := rc.next(); ok; shard, ok = rc.next() {
				rc.work(ctx, shard)
			}
		})
	}
}

// next gives a worker its next shard, or ends the worker.
func (rc *Reconciler) next() (shard uint64, ok bool) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	for _, line := range []*[]uint64{&rc.urgent, &rc.normal} {
		if len(*line) > 0 {
			shard, *line = (*line)[0], (*line)[1:]
			return shard, true
		}
	}
	rc.workers--
	rc.urgent, rc.normal = nil, nil
	return 0, false
}

// work reconciles a shard until nobody asks for it again.
func (rc *Reconciler) work(ctx context.Context, shard uint64) {
	for again := true; again && ctx.Err() == nil; {
		err := rc.once(ctx, shard)
		if errors.Is(err, engine.ErrBusy) {
			task.Pause(ctx, 10*time.Millisecond)
		}
		again = rc.finish(ctx, shard, err)
	}
}

// retryFirst is the pause before a shard is visited again whose round failed for what passes by itself; it doubles up to the
// interval. A new leader, for one, refuses reads until it has committed something: without this its members would be added
// only at the next interval, and until then a queue of two full replicas survives no crash.
const retryFirst = 50 * time.Millisecond

// retrySoonLocked has a shard visited again after a pause.
func (rc *Reconciler) retrySoonLocked(ctx context.Context, shard uint64, it *item) {
	wait := rc.ReconcileInterval
	if d := retryFirst << min(it.failures, 10); d < wait {
		wait = d
	}
	it.failures++
	if it.waiting {
		return
	}
	it.waiting = true
	rc.Tasks.Go(func(context.Context) {
		task.Pause(ctx, wait)
		rc.mu.Lock()
		it.waiting = false
		rc.mu.Unlock()
		rc.visit(ctx, shard)
	})
}

// once reconciles a shard as the catalog has it now.
func (rc *Reconciler) once(ctx context.Context, shard uint64) error {
	p, ok := rc.roster.Placement(shard)
	if !ok {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, itemTimeout)
	defer cancel()
	return rc.ReconcileShard(ctx, p)
}

// finish takes up what a round said, and returns whether there must be another one.
func (rc *Reconciler) finish(ctx context.Context, shard uint64, err error) (again bool) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	it := rc.items[shard]
	if ctx.Err() == nil {
		rc.logOutcome(shard, it, err)
	}
	switch {
	case ctx.Err() == nil && moves.IsTransient(err):
		rc.retrySoonLocked(ctx, shard, it)
	case err == nil:
		it.failures = 0
	}
	again = it.again || errors.Is(err, engine.ErrBusy)
	it.busy, it.again, it.lost = again, false, err == lifecycle.ErrLost
	if err == nil && !again && !it.waiting {
		delete(rc.items, shard)
	}
	return again
}

// warnAfter is how long something that passes, like an election, may last before it is a warning.
const warnAfter = 10 * time.Second

// logOutcome logs what a round said of a shard: once, and what may pass by itself only when it does not.
func (rc *Reconciler) logOutcome(shard uint64, it *item, err error) {
	if err == nil {
		if it.logged {
			rc.Log.Info("shard is as the catalog has it", zap.Uint64("shard", shard))
		}
		it.text, it.logged = "", false
		return
	}
	if it.text != err.Error() {
		it.text, it.since, it.logged = err.Error(), time.Now(), false
	}
	passing := errors.Is(err, engine.ErrBusy) || moves.IsTransient(err)
	if it.logged || passing && time.Since(it.since) < warnAfter {
		return
	}
	it.logged = true
	rc.Log.Warn("shard is not as the catalog has it", zap.Uint64("shard", shard), zap.Error(err))
}
