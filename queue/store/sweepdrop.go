package store

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// A deadRun is a range without a live key, and the size of the tables that lie wholly in it.
type deadRun struct {
	pebble.KeyRange
	bytes uint64
}

// edgeRule says whether a drop may take a large part out of a table that stays: see spareEdges.
type edgeRule bool

const spareEdgeTables, cutEdgeTables edgeRule = false, true

// drop cuts out the tables without a live key, if they are worth it together. It writes no table, so it needs no room.
// Pebble drops such a table only below the level of a range deletion, and else merges it with all that it overlaps.
func (w *sweeper) drop(ctx context.Context, worth uint64, edges edgeRule) error {
	s := w.store
	runs, err := s.deadRuns(ctx, w.toDrop.sorted(), edges)
	clear(w.toDrop)
	var sum uint64
	for _, r := range runs {
		sum += r.bytes
	}
	if sum >= worth {
		s.Sync() // or each excision would flush, and hold all commits back meanwhile
	}
	for _, r := range runs {
		done := false
		if sum >= worth {
			var dropErr error
			if done, dropErr = s.dropRun(ctx, r.KeyRange); dropErr != nil {
				err = dropErr
				continue
			}
		}
		if !done {
			w.toDrop.add(r.Start, r.End)
		}
	}
	return err
}

// deadRuns looks at each table that overlaps one of the spans, which are in order. Damage spares only its own table.
func (s *Store) deadRuns(ctx context.Context, spans []pebble.KeyRange, edges edgeRule) (runs []deadRun, err error) {
	if len(spans) == 0 {
		return nil, nil
	}
	tables, err := s.tables(spans[0].Start, spans[len(spans)-1].End)
	slices.SortFunc(tables, func(a, b pebble.SSTableInfo) int {
		return bytes.Compare(a.Smallest.UserKey, b.Smallest.UserKey)
	})
	dead := func(start, end []byte) bool {
		if bytes.Compare(start, end) >= 0 {
			return true
		}
		n, liveErr := s.liveBytes(ctx, pebble.KeyRange{Start: start, End: end}, 0)
		if liveErr != nil {
			err = liveErr
		}
		return n == 0 && liveErr == nil
	}
	for _, t := range tables {
		span := tableSpan(t)
		for len(spans) > 0 && bytes.Compare(spans[0].End, span.Start) <= 0 {
			spans = spans[1:]
		}
		if len(spans) == 0 || bytes.Compare(span.End, spans[0].Start) <= 0 || !dead(span.Start, span.End) {
			continue
		}
		// A gap in another kind may get keys at any moment.
		if n := len(runs) - 1; n >= 0 && (bytes.Compare(span.Start, runs[n].End) <= 0 ||
			sameKind(runs[n].End, span.Start) && dead(runs[n].End, span.Start)) {
			runs[n].End, runs[n].bytes = greater(runs[n].End, span.End), runs[n].bytes+t.Size
		} else {
			runs = append(runs, deadRun{span, t.Size})
		}
	}
	if edges == cutEdgeTables {
		return runs, err
	}
	for i := range runs {
		err = errors.Join(err, s.spareEdges(&runs[i].KeyRange))
	}
	return slices.DeleteFunc(runs, func(r deadRun) bool { return bytes.Compare(r.Start, r.End) >= 0 }), err
}

// spareEdges narrows a run, so that it takes no large part out of a table below L0 that stays. That table would keep
// its whole file, and nothing would show the waste.
//
// The rule is lifted once a compaction has run out of space, because one such table can span a purged queue.
func (s *Store) spareEdges(run *pebble.KeyRange) error {
	levels, err := s.db.SSTables(pebble.WithKeyRangeFilter(run.Start, run.End), pebble.WithApproximateSpanBytes())
	if err != nil {
		run.End = run.Start
		return err
	}
	whole := *run
	for _, t := range slices.Concat(levels[1:]...) {
		if t.ApproximateSpanBytes < max(t.Size/4, lowWorthBytes) {
			continue
		}
		if span := tableSpan(t); bytes.Compare(span.Start, whole.Start) < 0 {
			run.Start = greater(run.Start, span.End)
		} else if bytes.Compare(span.End, whole.End) > 0 && bytes.Compare(span.Start, run.End) < 0 {
			run.End = span.Start
		}
	}
	return nil
}

func sameKind(a, b []byte) bool {
	const n = len(kindPrefix{})
	return len(a) >= n && bytes.HasPrefix(b, a[:n])
}

// dropRun cuts a range out of all tables if nobody can see a key in it. done is false if it is worth another try.
//
// An excision is durable at once, but Pebble first flushes the memtables that overlap the range. So the deletions, and
// all commits before them, are durable too.
func (s *Store) dropRun(ctx context.Context, span pebble.KeyRange) (done bool, err error) {
	s.removals.watch(&span)
	done, err = s.dropWatched(ctx, span)
	// Not deferred: after a panic in Pebble no commit ends, so the host would hang here and never crash.
	s.removals.watch(nil)
	return done, err
}

func (s *Store) dropWatched(ctx context.Context, span pebble.KeyRange) (done bool, err error) {
	if n, err := s.liveBytes(ctx, span, 0); n > 0 || err != nil {
		return true, err
	}
	if !s.reads.awaitEarlier(ctx) {
		return false, nil
	}
	tables, err := s.tables(span.Start, span.End)
	m := &medium{buffered: true}
	for _, t := range tables {
		if edgeErr := s.checkEdges(m, t, span); edgeErr != nil {
			if !s.holds(t, span) {
				return false, nil
			}
			err = errors.Join(err, edgeErr)
		}
	}
	if err != nil {
		return true, err
	}
	err = s.removals.ifUntouched(func() error {
		done = true
		return s.db.Excise(ctx, span)
	})
	return done, err
}

// shortReads counts the open snapshots of ReadSnapshot. An excision would take keys away from them; Pebble protects
// iterators and eventually file-only snapshots itself.
type shortReads struct {
	era  atomic.Uint32
	open [2]atomic.Int64 // by era
}

// shortRead is a snapshot that is counted.
type shortRead struct {
	*pebble.Snapshot
	open *atomic.Int64
}

func (r *shortReads) begin(db *pebble.DB) shortRead {
	open := &r.open[r.era.Load()%2]
	open.Add(1)
	return shortRead{db.NewSnapshot(), open}
}

func (r shortRead) Close() error {
	defer r.open.Add(-1)
	return r.Snapshot.Close()
}

// awaitEarlier returns true once every snapshot from before the call is closed, or false after a second. New snapshots
// join the other era, so they do not prolong the wait.
func (r *shortReads) awaitEarlier(ctx context.Context) bool {
	began := time.Now()
	for range r.open {
		for old := &r.open[(r.era.Add(1)-1)%2]; old.Load() > 0; time.Sleep(time.Millisecond) {
			if ctx.Err() != nil || time.Since(began) >= time.Second {
				return false
			}
		}
	}
	return true
}
