package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/store"
)

// ErrStaleFetch says that a fetched state no longer fits its replica. Nothing has changed, and a new fetch may succeed.
var ErrStaleFetch = errors.New("the replica has moved on since its state was fetched")

// Swap describes a fetched state that is to replace the state of a replica.
type Swap struct {
	Key    datadir.ReplicaKey
	Index  uint64 // the applied index of the fetched state
	Anchor []byte // the state's Raft index, term and membership, as an encoded Anchor
	Stage  *store.Stage
	Whole  bool          // the stage holds the whole state; otherwise it is merged into the present state
	Drop   []store.Range // the keys that a merge removes
	Base   uint64        // the applied index that the present state must have for a merge
	// Placed is an optional callback. It runs once the new state is durable, before the replica starts again. It must
	// not start or stop replicas.
	Placed func()
	// After is an optional callback that runs after each step, so that a test can simulate a crash there.
	After func(SwapStep)
}

// SwapStep names a step of a swap. The constants are in the order of the steps.
type SwapStep string

const (
	SwapStopped   SwapStep = "stop"
	SwapHasTerm   SwapStep = "term"
	SwapCommitted SwapStep = "state"
	SwapSynced    SwapStep = "sync"
	SwapRecorded  SwapStep = "record"
)

// swapper carries out one Swap.
type swapper struct {
	Swap
	runner *Runner
	at     Anchor
	log    AnchoredLog
	shard  *store.Shard
	merge  *store.Batch // nil for a whole state
}

// Swap stops a replica, puts a fetched state in place, saves a snapshot record for that state in the Raft log, and
// starts the replica. It returns how long the replica was stopped. The replica may be stopped already, and the new
// state may be older than the present one.
//
// An error before the callback s.Placed has run leaves the old state and the stage as they were. After any error, the
// replica is started again if it may run, at the latest by the reconciler.
func (r *Runner) Swap(ctx context.Context, s Swap) (stopped time.Duration, err error) {
	if !r.engine.Enter() {
		return 0, task.ShuttingDown()
	}
	defer r.engine.Leave()
	w := &swapper{Swap: s, runner: r, log: AnchoredLog{r.engine.RaftLog(), s.Key}}
	if w.After == nil {
		w.After = func(SwapStep) {}
	}
	if stopped, err = w.run(ctx); errors.Is(err, store.ErrSuperseded) {
		err = fmt.Errorf("%w: %w", ErrStaleFetch, err)
	}
	if err != nil {
		err = fmt.Errorf("switch shard %d to index %d: %w", s.Key.Shard, s.Index, err)
	}
	return stopped, err
}

func (s *swapper) run(ctx context.Context) (stopped time.Duration, err error) {
	if err := s.open(); err != nil {
		return 0, err
	}
	if !s.Whole {
		if s.merge, err = s.Stage.PrepareMerge(s.Drop); err != nil {
			return 0, err
		}
		defer s.merge.Close()
		// A merge writes the staged keys a second time, and a flush without room would end the host.
		if err := s.runner.disk.Install(s.Key.Shard, uint64(s.merge.Bytes())); err != nil {
			return 0, err
		}
		defer s.runner.disk.EndInstall(s.Key.Shard)
	}
	s.runner.store.Sync() // This leaves little to flush while the replica is stopped.
	// The locks keep the reconciler from starting or removing the replica halfway.
	defer s.runner.beginStart(s.runner.journal.Get(s.Key).Starts > 0)()
	mu := s.runner.shardLock(s.Key.Shard)
	mu.Lock()
	defer mu.Unlock()
	if err := errors.Join(ctx.Err(), s.check()); err != nil {
		return 0, err
	}
	defer s.runner.Revisit(s.Key.Shard)
	began := time.Now()
	s.runner.stopLocked(s.Key.Shard)
	err = errors.Join(s.replace(ctx), s.start())
	return time.Since(began), err
}

// open decodes the fetched state's snapshot metadata (s.Anchor), and checks that it names the same shard and index as
// the Swap and the stage.
func (s *swapper) open() (err error) {
	if s.log.Log == nil {
		return ErrStockLog
	}
	if s.at, err = DecodeAnchor(s.Anchor); err != nil {
		return err
	}
	if s.at.Shard != s.Key.Shard || s.at.Applied != s.Index {
		return fmt.Errorf("the anchor is of shard %d at index %d", s.at.Shard, s.at.Applied)
	}
	staged, err := s.Stage.ReadSnapshot()
	if err != nil {
		return err
	}
	applied, err := takeApplied(staged)
	if err != nil {
		return err
	}
	if applied == 0 && !s.Whole {
		applied = s.Base
	}
	if applied != s.Index {
		return fmt.Errorf("the staged state is at index %d", applied)
	}
	s.shard, err = s.runner.store.Shard(s.Key.Shard)
	return err
}

// takeApplied returns the applied index of a snapshot, 0 for an empty state, and closes the snapshot.
func takeApplied(s *store.Snapshot) (uint64, error) {
	meta, _, err := queue.PositionOf(s)
	return uint64(meta.Applied), errors.Join(err, s.Close())
}

// replica returns the replica's placement, or an error if the replica must not run. A replica that has lost its log has
// forgotten its votes, and a new state must not bring it back.
func (s *swapper) replica() (catalog.Placement, catalog.Replica, error) {
	p, _ := s.runner.roster.Placement(s.Key.Shard)
	r, here := p.OnHost(s.runner.HostID)
	switch rec := s.runner.journal.Get(s.Key); {
	case s.runner.Tasks.Stopped():
		return p, r, task.ShuttingDown()
	case rec.Lost || rec.Begun && !rec.Removing && !s.runner.engine.HasData(s.Key):
		return p, r, ErrLost
	case !here || uint64(r.ID) != s.Key.Replica || p.Deleted || r.State.Gone() || rec.Removing || !rec.Begun:
		return p, r, engine.NotReplica(s.Key.Shard)
	case rec.Starts >= MaxStarts:
		return p, r, ErrLeftOut
	}
	return p, r, nil
}

// check returns an error if the fetched state does not fit the replica now.
func (s *swapper) check() error {
	_, r, err := s.replica()
	if err != nil {
		return err
	}
	if !s.at.admits(r) {
		return fmt.Errorf("the anchor's membership has no place for replica %d", r.ID)
	}
	if err := s.Stage.Err(); err != nil {
		return err
	}
	// The log's newest snapshot record may have a higher index than the fetched state. That does no harm if no command
	// lies between the two indexes. OnDiskIndex is the applied index that the record requires of the state.
	if record, err := s.log.Log.GetSnapshot(s.Key.Shard, s.Key.Replica); err != nil {
		return err
	} else if record.OnDiskIndex > s.Index {
		return fmt.Errorf("%w: its snapshot record needs a state at index %d", ErrStaleFetch, record.OnDiskIndex)
	}
	if s.Whole {
		return nil
	}
	applied, err := takeApplied(s.shard.ReadSnapshot())
	if err == nil && applied != s.Base {
		err = fmt.Errorf("%w: it has applied index %d, not %d", ErrStaleFetch, applied, s.Base)
	}
	return err
}

// replace changes the store and the log of the stopped replica. It flushes the new state to disk before it saves the
// snapshot record in the Raft log. That order is needed because saving the record may drop log entries, and the store
// has no write-ahead log from which it could recover an unflushed state.
func (s *swapper) replace(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	defer context.AfterFunc(s.runner.Tasks.Context(), cancel)()
	// Dragonboat closes the state machine when its last worker has released the replica. The log is then unused too.
	if err := s.runner.store.AwaitUnused(ctx, s.Key.Shard); err != nil {
		return fmt.Errorf("%w: %w", engine.ErrBusy, err)
	}
	s.After(SwapStopped)
	if err := s.check(); err != nil {
		return err
	}
	if _, err := s.log.fit(s.at); err != nil {
		return err
	}
	if err := s.log.saveTerm(s.at); err != nil {
		return err
	}
	s.After(SwapHasTerm)
	if err := s.commit(); err != nil {
		return err
	}
	s.After(SwapCommitted)
	s.shard.Sync()
	s.After(SwapSynced)
	if s.Placed != nil {
		s.Placed()
	}
	if err := s.runner.finishSwap(s.Key); err != nil {
		return err
	}
	s.After(SwapRecorded)
	return nil
}

// commit writes the new state to the store, together with its snapshot metadata (the encoded Anchor), in one batch. The
// store keeps that metadata as the shard's "mark", which tells a later start of the replica to finish the swap.
func (s *swapper) commit() error {
	s.Stage.SetMark(s.Anchor)
	if s.Whole {
		return s.Stage.Adopt()
	}
	return s.Stage.CommitMerge(s.merge)
}

// start starts the replica again, unless a failure keeps it stopped.
func (s *swapper) start() error {
	for began := time.Now(); ; task.Pause(s.runner.Tasks.Context(), 5*time.Millisecond) {
		p, r, err := s.replica()
		if err != nil || s.runner.failures.CheckStart(s.Key.Shard) != nil {
			return err
		}
		if err := s.runner.startLocked(p, r); !errors.Is(err, engine.ErrBusy) || time.Since(began) > time.Second {
			return err
		}
	}
}

// finishSwap completes a swap whose state is in the store. Such a swap has left a "mark" in the store, which holds the
// state's snapshot metadata. finishSwap saves that as a snapshot record in the Raft log, and clears the mark. It runs
// before every start of a full replica, and so also finishes a swap that a crash has interrupted.
//
// A mark that cannot be used stays, and the replica starts without the record. The state is then ahead of the log:
// dragonboat skips the entries that the state has, and the replica catches up again.
func (r *Runner) finishSwap(key datadir.ReplicaKey) error {
	log := AnchoredLog{r.engine.RaftLog(), key}
	shard, err := r.store.Shard(key.Shard)
	if err != nil || log.Log == nil {
		return nil // If the shard does not open, the state machine reports that.
	}
	a, marked, err := storedAnchor(shard)
	if err != nil {
		r.Log.Warn("the mark of a fetched state is ignored, and the replica may have to catch up again",
			zap.Uint64("shard", key.Shard), zap.Error(err))
	}
	if !marked {
		return nil
	}
	if err := log.SaveRecord(a); err != nil {
		return fmt.Errorf("save the snapshot record of shard %d at index %d: %w", key.Shard, a.Index, err)
	}
	// The engine never reads below the record, and a healed replica's damaged entries must not stay in its log.
	if err := log.Log.RemoveEntriesTo(key.Shard, key.Replica, a.Index); err != nil {
		return err
	}
	return shard.ClearMark()
}

// storedAnchor returns the snapshot metadata that an unfinished swap has left in the store. The state of such a swap is
// in the store, but its snapshot record may be missing from the Raft log. The second result is false if no swap is
// unfinished, or if the metadata cannot be used.
func storedAnchor(shard *store.Shard) (a Anchor, marked bool, err error) {
	mark, found, err := shard.Mark()
	if !found || err != nil {
		return a, false, err
	}
	if a, err = DecodeAnchor(mark); err != nil {
		return a, false, err
	}
	applied, err := takeApplied(shard.ReadSnapshot())
	if err == nil && (a.Shard != shard.ID() || applied < a.Applied) {
		err = fmt.Errorf("the mark is of shard %d at index %d, the state at index %d", a.Shard, a.Applied, applied)
	}
	return a, err == nil, err
}
