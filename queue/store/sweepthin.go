package store

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

const (
	// thinTime bounds how long one round measures and rewrites, so that the next round's drops do not wait.
	thinTime = 2 * time.Second
	// pieceBytes is about how much of the tables one measurement covers.
	pieceBytes = 16 << 20
	// A piece is sparse if one part in so many is removed, on a disk with room and on a low disk.
	sparseShare, lowSparseShare = 3, 8
	// rewriteShare keeps a large store from compacting for a gain of less than one part in so many.
	rewriteShare = 64
	// thinRetry is the pause after a compaction that failed.
	thinRetry = 10 * time.Second
)

// thinning is one pass over the hulls, which may take many rounds: it measures all pieces, then compacts the sparse.
type thinning struct {
	unmeasured []pebble.KeyRange
	sparse     []pebble.KeyRange
	gainBytes  uint64
	// small are the sparse pieces of passes that gained too little. They wait for more removals, or for a low disk.
	small    hulls
	wasLow   bool
	failedAt time.Time
}

// thin compacts the ranges in which removed keys lie between live keys, or share their tables with live keys.
//
// The sweeper starts no compaction while a snapshot pins replaced tables. A file-only snapshot pins the tables of all
// shards, so nothing would be freed.
func (w *sweeper) thin(ctx context.Context, worth uint64, low bool) (err error) {
	s, p := w.store, &w.thinning
	if len(p.unmeasured)+len(p.sparse) == 0 {
		if len(w.toThin) == 0 && low == p.wasLow {
			return nil
		}
		w.toThin.addAll(p.small)
		p.unmeasured, p.small, p.gainBytes, p.wasLow = w.toThin.sorted(), hulls{}, 0, low
		clear(w.toThin)
	}
	if !low {
		worth = max(worth, s.DiskUsage()/rewriteShare)
	}
	began := time.Now()
	for len(p.unmeasured) > 0 {
		if time.Since(began) >= thinTime || ctx.Err() != nil {
			return err
		}
		if measureErr := p.measureNext(ctx, s, low); measureErr != nil {
			err = measureErr
		}
	}
	if p.gainBytes < worth {
		p.postpone(p.small)
		return err
	}
	for ; len(p.sparse) > 0 && time.Since(began) < 2*thinTime; p.sparse = p.sparse[1:] {
		if time.Since(p.failedAt) < thinRetry {
			p.postpone(w.toThin)
			break
		}
		if compactErr := s.thinOut(ctx, p.sparse[0], low); errors.Is(compactErr, errNoRoom) {
			w.toThin.add(p.sparse[0].Start, p.sparse[0].End)
			p.failedAt, err = time.Now(), compactErr
		} else if compactErr != nil {
			err = compactErr
		}
	}
	return err
}

// postpone ends the pass, and keeps its sparse pieces in h.
func (p *thinning) postpone(h hulls) {
	for _, r := range p.sparse {
		h.add(r.Start, r.End)
	}
	p.sparse = nil
}

// measureNext takes one piece off the first unmeasured range.
func (p *thinning) measureNext(ctx context.Context, s *Store, low bool) error {
	rest := &p.unmeasured[0]
	piece, err := s.firstPiece(*rest)
	if rest.Start = piece.End; bytes.Equal(rest.Start, rest.End) {
		p.unmeasured = p.unmeasured[1:]
	}
	if err != nil {
		return err
	}
	gain, err := s.gainOf(ctx, piece, low)
	if gain > 0 {
		p.sparse, p.gainBytes = append(p.sparse, piece), p.gainBytes+gain
	}
	return err
}

// firstPiece returns the start of a range, up to the end of a table.
func (s *Store) firstPiece(span pebble.KeyRange) (pebble.KeyRange, error) {
	tables, err := s.tables(span.Start, span.End)
	slices.SortFunc(tables, func(a, b pebble.SSTableInfo) int {
		return bytes.Compare(a.Largest.UserKey, b.Largest.UserKey)
	})
	var sum uint64
	for _, t := range tables {
		if sum += t.Size; sum >= pieceBytes {
			_, span.End = clip(t, span.Start, span.End)
			break
		}
	}
	return span, err
}

// gainOf estimates the bytes on disk that a compaction of a piece would free. It returns 0 unless the piece is sparse.
func (s *Store) gainOf(ctx context.Context, piece pebble.KeyRange, low bool) (uint64, error) {
	if n, err := s.db.EstimateDiskUsage(piece.Start, piece.End); n == 0 {
		return 0, err
	}
	levels, err := s.db.SSTables(pebble.WithKeyRangeFilter(piece.Start, piece.End), pebble.WithApproximateSpanBytes())
	var onDisk, raw float64 // raw is what the tables hold of the piece, before compression
	for _, t := range slices.Concat(levels...) {
		part, stats := float64(t.ApproximateSpanBytes), t.TableStats
		onDisk += part
		if stats.NumEntries == 0 { // Pebble has not read the table's properties yet
			raw += part
		} else {
			raw += part * float64(stats.RawKeySize+stats.RawValueSize) / float64(max(t.Size, 1))
		}
	}
	if err != nil || raw == 0 {
		return 0, err
	}
	dense := raw - raw/sparseShare
	if low {
		dense = raw - raw/lowSparseShare
	}
	live, err := s.liveBytes(ctx, piece, uint64(dense))
	if err != nil || live > uint64(dense) {
		return 0, err
	}
	return uint64(onDisk * (1 - float64(live)/raw)), nil
}

// thinOut compacts a piece, unless an earlier compaction has done the work.
func (s *Store) thinOut(ctx context.Context, piece pebble.KeyRange, low bool) error {
	if gain, err := s.gainOf(ctx, piece, low); gain == 0 {
		return err
	}
	return s.db.Compact(ctx, piece.Start, piece.End, true)
}
