package store

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

const (
	// sweepEvery and lowSweepEvery are the least pauses between two rounds, on a disk with room and on a low disk.
	sweepEvery    = 10 * time.Second
	lowSweepEvery = time.Second
	// sweepRest is how many times as long as a round's work the next pause lasts at least, unless the disk is low.
	sweepRest = 9
	// quietBytesPerSecond is the rate of writes above which Pebble's own compactions are left to do the rewriting.
	quietBytesPerSecond = 2 << 20
	// worthBytes and lowWorthBytes are the least gains that are worth a flush.
	worthBytes    = 16 << 20
	lowWorthBytes = 256 << 10
)

// A sweeper gives the space of removed keys back without further writes (DESIGN.md#space). One goroutine uses it.
//
// Each sweep costs a flush, so it must free at least worthBytes unless the disk is low.
type sweeper struct {
	store *Store
	// recalled says that the deletions of earlier processes are known.
	recalled bool
	// recent were removed before the last round. That round may have missed tables that were still being flushed.
	recent hulls
	// toDrop may cover tables without a live key, and toThin tables with some.
	toDrop, toThin hulls
	thinning       thinning
	takenAt        time.Time
}

func newSweeper(s *Store) *sweeper {
	return &sweeper{store: s, toDrop: hulls{}, toThin: hulls{}, takenAt: time.Now()}
}

// run does rounds until ctx ends.
func (w *sweeper) run(ctx context.Context) {
	tick := time.NewTicker(lowSweepEvery)
	defer tick.Stop()
	var told time.Time
	for ended, took := time.Now(), time.Duration(0); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		low := w.store.opts.DiskIsLow != nil && w.store.opts.DiskIsLow()
		if !low && time.Since(ended) < max(sweepEvery, min(sweepRest*took, time.Minute)) {
			continue
		}
		began := time.Now()
		err := w.round(ctx, low)
		// Damage and a lack of room are reported where they are met.
		if err != nil && ctx.Err() == nil && !IsDamaged(err) && !errors.Is(err, errNoRoom) &&
			time.Since(told) >= time.Minute {
			told = time.Now()
			w.store.backgroundError(fmt.Errorf("free the space of removed messages: %w", err))
		}
		ended, took = time.Now(), time.Since(began)
	}
}

// round drops the tables that hold only removed keys, merges a chain, and rewrites the tables with many removed keys.
func (w *sweeper) round(ctx context.Context, low bool) error {
	removed, written := w.store.removals.take()
	quiet := float64(written) <= quietBytesPerSecond*max(time.Since(w.takenAt), time.Second).Seconds()
	w.takenAt = time.Now()
	if !w.recalled {
		w.recent = hulls{}
		if err := w.store.storedRemovals(ctx, w.recent); err != nil {
			return err
		}
		w.recalled = true
	}
	for _, h := range []hulls{w.recent, removed} {
		w.toDrop.addAll(h)
		w.toThin.addAll(h)
	}
	w.recent = removed
	worth := uint64(worthBytes)
	if low {
		worth = lowWorthBytes
	}
	err := w.drop(ctx, worth, spareEdgeTables)
	if !low {
		err = errors.Join(err, w.store.mergeChain(ctx, quiet))
	}
	if !quiet && !low {
		w.forgetEmpty()
		return err
	}
	switch tables := w.store.Metrics().Table; {
	case tables.ObsoleteSize >= worth:
		// Pebble deletes the tables that a closed snapshot has held only after its next flush or compaction.
		w.store.flush.force()
	case tables.ZombieSize >= max(worth, pieceBytes):
		return err // a snapshot holds old tables, so a compaction would only take more room
	}
	thinErr := w.thin(ctx, worth, low)
	if errors.Is(thinErr, errNoRoom) {
		// The tables that the drop has left to a compaction would otherwise stay for as long as they fill the disk.
		w.toDrop.addAll(w.toThin)
		err = errors.Join(err, w.drop(ctx, worth, cutEdgeTables))
	}
	return errors.Join(err, thinErr)
}

// forgetEmpty bounds the hulls of a host that is never quiet: those of deleted shards go when their keys are gone.
// The estimate of an empty range still counts a neighbour's block in each level.
func (w *sweeper) forgetEmpty() {
	for kind, r := range w.toThin {
		if n, err := w.store.db.EstimateDiskUsage(r.Start, r.End); err == nil && n < lowWorthBytes {
			delete(w.toThin, kind)
		}
	}
}

func tableSpan(t pebble.SSTableInfo) pebble.KeyRange {
	return pebble.KeyRange{Start: t.Smallest.UserKey, End: tableEnd(t)}
}

// liveBytes sums the keys and values of a range that are not removed, but stops once the sum is above limit.
func (s *Store) liveBytes(ctx context.Context, span pebble.KeyRange, limit uint64) (n uint64, err error) {
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: span.Start, UpperBound: span.End})
	if err != nil {
		return 0, err
	}
	for ok := it.First(); ok; ok = it.Next() {
		value := it.LazyValue()
		if n += uint64(len(it.Key()) + value.Len()); n > limit {
			break
		}
	}
	return n, it.Close()
}
