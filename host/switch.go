package host

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/store"
)

// errStaleFetch says that a fetched state no longer fits its replica. Nothing has changed, and a new fetch may succeed.
var errStaleFetch = errors.New("the replica has moved on since its state was fetched")

// stateSwitch orders that a fetched state replace the state of a replica.
type stateSwitch struct {
	key    replicaKey
	index  uint64 // the applied index of the fetched state
	anchor []byte // from Listing
	stage  *store.Stage
	whole  bool          // the stage is the whole state; otherwise the state at base, less drop, plus the stage is
	drop   []store.Range // of a merge
	base   uint64        // of a merge
	// placed, unless nil, runs once the new state is durable, before the start. It must not start or stop replicas.
	placed func()
	// after, unless nil, is called after each step: the place of a test's crash.
	after func(switchStep)
}

type switchStep string

const (
	switchStopped   switchStep = "stop"
	switchHasTerm   switchStep = "term"
	switchCommitted switchStep = "state"
	switchSynced    switchStep = "sync"
	switchRecorded  switchStep = "record"
)

// switcher carries out one stateSwitch.
type switcher struct {
	stateSwitch
	runner *runner
	at     anchor
	log    anchoredLog
	shard  *store.Shard
	merge  *store.Batch // nil for a whole state
}

// switchState stops a replica, puts a fetched state in place, ties the log to that state, and starts the replica. It
// returns how long the replica was stopped. The replica may be stopped already, and its state may go back.
//
// An error before the call of placed leaves the old state and the stage. After any error the replica runs again if it
// may, at the latest by the reconcile loop.
func (r *runner) switchState(ctx context.Context, s stateSwitch) (stopped time.Duration, err error) {
	if !r.engine.gate.enter() {
		return 0, task.ShuttingDown()
	}
	defer r.engine.gate.leave()
	w := &switcher{stateSwitch: s, runner: r, log: anchoredLog{r.engine.raftLog.Load(), s.key}}
	if w.after == nil {
		w.after = func(switchStep) {}
	}
	if stopped, err = w.run(ctx); errors.Is(err, store.ErrSuperseded) {
		err = fmt.Errorf("%w: %w", errStaleFetch, err)
	}
	if err != nil {
		err = fmt.Errorf("switch shard %d to index %d: %w", s.key.Shard, s.index, err)
	}
	return stopped, err
}

func (w *switcher) run(ctx context.Context) (stopped time.Duration, err error) {
	if err := w.open(); err != nil {
		return 0, err
	}
	if !w.whole {
		if w.merge, err = w.stage.PrepareMerge(w.drop); err != nil {
			return 0, err
		}
		defer w.merge.Close()
		// The staged keys are written a second time, and a flush without room would end the host.
		if err := w.runner.disk.Install(w.key.Shard, uint64(w.merge.Bytes())); err != nil {
			return 0, err
		}
		defer w.runner.disk.EndInstall(w.key.Shard)
	}
	w.runner.states.store.Sync() // leaves little for the flush during the stop
	// The locks keep the reconcile loop from starting or removing the replica halfway.
	defer w.runner.beginStart(w.runner.journal.Get(w.key).Starts > 0)()
	mu := w.runner.shardLock(w.key.Shard)
	mu.Lock()
	defer mu.Unlock()
	if err := errors.Join(ctx.Err(), w.check()); err != nil {
		return 0, err
	}
	defer w.runner.revisit(w.key.Shard)
	began := time.Now()
	w.runner.stopLocked(w.key.Shard)
	err = errors.Join(w.replace(ctx), w.start())
	return time.Since(began), err
}

// open checks that order, anchor and stage belong together.
func (w *switcher) open() (err error) {
	if w.log.log == nil {
		return errStockLog
	}
	if w.at, err = decodeAnchor(w.anchor); err != nil {
		return err
	}
	if w.at.shard != w.key.Shard || w.at.applied != w.index {
		return fmt.Errorf("the anchor is of shard %d at index %d", w.at.shard, w.at.applied)
	}
	staged, err := w.stage.ReadSnapshot()
	if err != nil {
		return err
	}
	applied, err := takeApplied(staged)
	if err != nil {
		return err
	}
	if applied == 0 && !w.whole {
		applied = w.base
	}
	if applied != w.index {
		return fmt.Errorf("the staged state is at index %d", applied)
	}
	w.shard, err = w.runner.states.store.Shard(w.key.Shard)
	return err
}

// takeApplied returns the applied index of a snapshot, 0 for an empty state, and closes the snapshot.
func takeApplied(s *store.Snapshot) (uint64, error) {
	meta, _, err := queue.PositionOf(s)
	return uint64(meta.Applied), errors.Join(err, s.Close())
}

// replica returns the replica, unless it must not run. A replica that has lost its log has forgotten its votes, and a
// new state must not bring it back.
func (w *switcher) replica() (catalog.Placement, catalog.Replica, error) {
	p, _ := w.runner.roster.Placement(w.key.Shard)
	r, here := p.OnHost(w.runner.cfg.HostID)
	switch rec := w.runner.journal.Get(w.key); {
	case w.runner.tasks.Stopped():
		return p, r, task.ShuttingDown()
	case rec.Lost || rec.Begun && !rec.Removing && !w.runner.engine.nodeHost.HasNodeInfo(w.key.Shard, w.key.Replica):
		return p, r, errLost
	case !here || uint64(r.ID) != w.key.Replica || p.Deleted || r.State.Gone() || rec.Removing || !rec.Begun:
		return p, r, notReplica(w.key.Shard)
	case rec.Starts >= maxStarts:
		return p, r, errLeftOut
	}
	return p, r, nil
}

// check says why the state does not fit the replica now.
func (w *switcher) check() error {
	_, r, err := w.replica()
	if err != nil {
		return err
	}
	if !w.at.admits(r) {
		return fmt.Errorf("the anchor's membership has no place for replica %d", r.ID)
	}
	if err := w.stage.Err(); err != nil {
		return err
	}
	// A record above the state's index does no harm if no command lies between.
	if record, err := w.log.log.GetSnapshot(w.key.Shard, w.key.Replica); err != nil {
		return err
	} else if record.OnDiskIndex > w.index {
		return fmt.Errorf("%w: its snapshot record needs a state at index %d", errStaleFetch, record.OnDiskIndex)
	}
	if w.whole {
		return nil
	}
	applied, err := takeApplied(w.shard.ReadSnapshot())
	if err == nil && applied != w.base {
		err = fmt.Errorf("%w: it has applied index %d, not %d", errStaleFetch, applied, w.base)
	}
	return err
}

// replace changes the store and the log of the stopped replica. The store has no log of its own, so the state is
// flushed before the record may drop entries.
func (w *switcher) replace(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	defer context.AfterFunc(w.runner.tasks.Context(), cancel)()
	// The engine closes the state machine when its last worker has let go, so the log rests too.
	if err := w.runner.states.store.AwaitUnused(ctx, w.key.Shard); err != nil {
		return fmt.Errorf("%w: %w", errBusyReplica, err)
	}
	w.after(switchStopped)
	if err := w.check(); err != nil {
		return err
	}
	if _, err := w.log.fit(w.at); err != nil {
		return err
	}
	if err := w.log.saveTerm(w.at); err != nil {
		return err
	}
	w.after(switchHasTerm)
	if err := w.commit(); err != nil {
		return err
	}
	w.after(switchCommitted)
	w.shard.Sync()
	w.after(switchSynced)
	if w.placed != nil {
		w.placed()
	}
	if err := w.runner.finishSwitch(w.key); err != nil {
		return err
	}
	w.after(switchRecorded)
	return nil
}

// commit writes the state and the mark in one batch.
func (w *switcher) commit() error {
	w.stage.SetMark(w.anchor)
	if w.whole {
		return w.stage.Adopt()
	}
	return w.stage.CommitMerge(w.merge)
}

// start starts the replica, unless a trouble keeps it stopped.
func (w *switcher) start() error {
	for began := time.Now(); ; task.Pause(w.runner.tasks.Context(), 5*time.Millisecond) {
		p, r, err := w.replica()
		if err != nil || w.runner.troubles.resting(w.key.Shard) != nil {
			return err
		}
		if err := w.runner.startLocked(p, r); !errors.Is(err, errBusyReplica) || time.Since(began) > time.Second {
			return err
		}
	}
}

// finishSwitch saves the snapshot record that a mark in the store asks for. It precedes every start of a full replica.
//
// A mark that cannot be used stays, and the replica starts without the record. The state is then ahead of the log: the
// engine skips the entries that the state has, and the replica catches up again.
func (r *runner) finishSwitch(key replicaKey) error {
	log := anchoredLog{r.engine.raftLog.Load(), key}
	shard, err := r.states.store.Shard(key.Shard)
	if err != nil || log.log == nil {
		return nil // the state machine reports a shard that does not open
	}
	a, marked, err := markedAnchor(shard)
	if err != nil {
		r.log.Warn("the mark of a fetched state is ignored, and the replica may have to catch up again",
			zap.Uint64("shard", key.Shard), zap.Error(err))
	}
	if !marked {
		return nil
	}
	if err := log.saveRecord(a); err != nil {
		return fmt.Errorf("save the snapshot record of shard %d at index %d: %w", key.Shard, a.index, err)
	}
	return shard.ClearMark()
}

// markedAnchor returns the anchor of a switch whose state is in the store and whose record may be missing.
func markedAnchor(shard *store.Shard) (a anchor, marked bool, err error) {
	mark, found, err := shard.Mark()
	if !found || err != nil {
		return a, false, err
	}
	if a, err = decodeAnchor(mark); err != nil {
		return a, false, err
	}
	applied, err := takeApplied(shard.ReadSnapshot())
	if err == nil && (a.shard != shard.ID() || applied < a.applied) {
		err = fmt.Errorf("the mark is of shard %d at index %d, the state at index %d", a.shard, a.applied, applied)
	}
	return a, err == nil, err
}
