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

// itemTimeout bounds one attempt to reconcile one shard.
const itemTimeout = 10 * time.Second

// itemsAtOnce bounds the shards that are reconciled at the same time. One shard may wait for its leader or for the
// catalog, and the others must not wait with it.
const itemsAtOnce = 16

// Reconciler makes this host's replicas match the catalog. This file has its loop and its work queue, and shard.go has
// the rules for one shard.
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

	// beforeRemovedReport, if not nil, lets a test simulate a crash between the removal of a replica's data and the
	// report to the catalog.
	beforeRemovedReport func(shard uint64, id queue.ReplicaID) error

	wake task.Signal // is notified when Revisit has added a shard to rc.marked

	mu      sync.Mutex
	marked  map[uint64]bool
	items   map[uint64]*item
	urgent  []uint64 // the work queue for the catalog and for the shards that run
	normal  []uint64 // the queue of the other shards
	workers int
}

// item is the state of a shard that is being reconciled, or whose last attempt has failed.
type item struct {
	busy  bool // the shard is queued, or a worker has it
	again bool // the shard must be reconciled once more after the present attempt

	failures int  // the number of transient failures in a row
	waiting  bool // a goroutine waits to queue the shard again
	lost     bool // the replica's data are lost, so only a change of the catalog can help

	// These are the text of the last error, the time when it first occurred, and whether it has been logged.
	text   string
	since  time.Time
	logged bool
}

// Run reconciles until ctx ends. It checks all replicas only at the start, or if the catalog no longer knows what has
// changed. Otherwise it checks the shards that have changed, and every few seconds those that run or have failed.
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

// candidates returns the shards that one pass checks. The argument seen is the catalog of the last pass, or nil. If
// routine is true, the result also has the shards that run or have failed.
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

// Revisit makes the next pass check a shard. It does not block.
func (rc *Reconciler) Revisit(shard uint64) {
	rc.mu.Lock()
	rc.marked[shard] = true
	rc.mu.Unlock()
	rc.wake.Notify()
}

// hasNoWork reports whether a shard already matches the catalog, and has no attempt under way or failed. That is true
// of most shards in a pass.
func (rc *Reconciler) hasNoWork(p catalog.Placement) bool {
	rc.mu.Lock()
	quiet := rc.items[p.Shard] == nil
	rc.mu.Unlock()
	return quiet && rc.settled(p)
}

// visit queues a shard for a worker. The catalog and the running shards go first, because many cold shards may have
// work too.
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

// next returns a worker's next shard. If it returns false, the worker must end.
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

// work reconciles a shard, and repeats that as long as further attempts are asked for.
func (rc *Reconciler) work(ctx context.Context, shard uint64) {
	for again := true; again && ctx.Err() == nil; {
		err := rc.once(ctx, shard)
		if errors.Is(err, engine.ErrBusy) {
			task.Pause(ctx, 10*time.Millisecond)
		}
		again = rc.finish(ctx, shard, err)
	}
}

// retryFirst is the first backoff after a transient failure to reconcile a shard. The backoff doubles up to the
// ReconcileInterval.
//
// The first retry must come quickly. For example, adding a witness needs a read, and a new leader refuses reads until
// it has committed an entry. If the reconciler waited a whole interval, the shard would lack its witness for that long,
// and would be unavailable after the crash of either full replica.
const retryFirst = 50 * time.Millisecond

// retrySoonLocked queues a shard again after its backoff.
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

// once makes one attempt to reconcile a shard with the present catalog.
func (rc *Reconciler) once(ctx context.Context, shard uint64) error {
	p, ok := rc.roster.Placement(shard)
	if !ok {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, itemTimeout)
	defer cancel()
	return rc.ReconcileShard(ctx, p)
}

// finish records the outcome of an attempt, and reports whether another attempt must follow at once.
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

// warnAfter is how long a transient failure, such as an election, may last before it is logged as a warning.
const warnAfter = 10 * time.Second

// logOutcome logs a shard's failure once, and later its end. A transient failure is logged only after warnAfter.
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
