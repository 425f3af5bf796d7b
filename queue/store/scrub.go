package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// Scrub reads the blocks of the live incarnation from the medium, past Pebble's cache and on Linux past the operating
// system's, and checks their checksums. A table's filter and range deletions count as blocks of every shard in the
// table. Scrub pins no files and leaves out what is flushed or compacted after its start. It then reads the records
// of the Raft log that the shard refers to.
//
// pace, unless nil, is told of the bytes read; its error ends the work and is returned. IsDamaged holds for a wrong
// checksum, for a table that is missing or short, and for a block that the medium cannot read. ErrSuperseded says that
// the shard was deleted or the store closed.
//
// On macOS, Scrub may read cached pages.
func (h *Shard) Scrub(pace func(bytes int) error) error {
	known := h.store.damage.count()
	err := h.scrub(pace, false)
	if err == nil || IsDamaged(err) {
		h.scrubbed.Store(known)
	}
	if err != nil {
		return err
	}
	if pace == nil {
		pace = func(int) error { return nil }
	}
	if err := h.VerifyReferences(0, pace); err != nil {
		return fmt.Errorf("scrub shard %d: %w", h.id, err)
	}
	return nil
}

// ScrubDamaged scrubs only the tables in which damage was met, and tells of each open shard that has keys in a damaged
// block. So a read that names only a file leads to its shards within seconds, however large those are.
func (s *Store) ScrubDamaged(ctx context.Context, damaged func(shard uint64, err error)) {
	if s.damage.count() == 0 {
		return
	}
	s.mu.Lock()
	handles := slices.Collect(maps.Values(s.shards))
	s.mu.Unlock()
	for _, h := range handles {
		if err := h.scrub(func(int) error { return ctx.Err() }, true); IsDamaged(err) {
			damaged(h.id, err)
		}
	}
}

func (h *Shard) scrub(pace func(bytes int) error, onlyDamaged bool) error {
	sp := h.space.Load()
	tables, err := h.tables(sp)
	if err != nil {
		return err
	}
	if onlyDamaged {
		tables = h.store.onlyDamaged(tables)
	}
	m := &medium{pace: pace}
	for _, t := range tables {
		err := h.store.scrubTable(m, t, sp)
		switch {
		case m.stopped != nil:
			return m.stopped
		case errors.Is(err, fs.ErrNotExist):
			err = damagedf("%v", err)
		}
		if IsDamaged(err) {
			err = h.blame(t, sp, err)
		}
		if err != nil {
			return fmt.Errorf("scrub shard %d: table %s: %w", h.id, h.store.tablePath(t), err)
		}
	}
	return nil
}

// blame returns damage if the table still matters to the shard.
func (h *Shard) blame(t pebble.SSTableInfo, sp *space, damage error) error {
	now, err := h.tables(sp)
	if err != nil {
		return err
	}
	if !hasFileOf(now, t) {
		return nil // a compaction has replaced the table
	}
	path := h.store.tablePath(t)
	h.store.damage.add(path)
	if h.space.Load() != sp || h.store.damage.hasLeft(path, h.id) {
		return nil // the keys are of an earlier incarnation or replica
	}
	return damage
}

func hasFileOf(tables []pebble.SSTableInfo, t pebble.SSTableInfo) bool {
	return slices.ContainsFunc(tables, func(x pebble.SSTableInfo) bool { return x.BackingSSTNum == t.BackingSSTNum })
}

// tables lists the tables whose bounds overlap an incarnation.
func (h *Shard) tables(sp *space) ([]pebble.SSTableInfo, error) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	if h.dead {
		return nil, fmt.Errorf("tables of shard %d: %w", h.id, ErrSuperseded)
	}
	return h.store.tables(sp.prefix, sp.end)
}

func (s *Store) tables(lower, upper []byte) ([]pebble.SSTableInfo, error) {
	levels, err := s.db.SSTables(pebble.WithKeyRangeFilter(lower, upper))
	return slices.Concat(levels...), err
}

func (s *Store) tablePath(t pebble.SSTableInfo) string {
	return s.opts.FS.PathJoin(s.dir, t.BackingSSTNum.String()+".sst")
}

func damagedf(format string, args ...any) error {
	return fmt.Errorf("%w: %s", pebble.ErrCorruption, fmt.Sprintf(format, args...))
}
