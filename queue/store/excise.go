package store

import (
	"bytes"
	"context"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
)

// clearDamage rids the store of the known damage under a span that was just deleted. A range deletion alone does not:
// a compaction reads the blocks that it drops, so it would fail for ever, and in the end all writes would stall.
// Nobody may write to the span meanwhile. wasLive says that the span held the live incarnation of shard id.
func (s *Store) clearDamage(id uint64, span pebble.KeyRange, wasLive bool) {
	if s.damage.count() == 0 {
		return
	}
	tables, err := s.tables(span.Start, span.End)
	if tables = s.onlyDamaged(tables); err != nil || len(tables) == 0 {
		return
	}
	for _, t := range tables {
		if wasLive {
			s.damage.leave(s.tablePath(t), id)
		}
	}
	s.Sync() // an excision is durable at once, and must not overtake earlier commits
	if err := s.excise(span); err != nil {
		s.backgroundError(fmt.Errorf("a state of shard %d is deleted, but its damage stays and compactions may fail: "+
			"if every queue has a sound replica elsewhere, stop the host, move %s away and start the host: %v",
			id, s.dir, err))
	}
}

// excise cuts a span out of all tables without reading the blocks inside, or else repairs the edge of the span.
func (s *Store) excise(span pebble.KeyRange) error {
	tables, err := s.tables(span.Start, span.End)
	if err != nil {
		return err
	}
	m := &medium{buffered: true}
	for _, t := range tables {
		err := s.checkEdges(m, t, span)
		if IsDamaged(err) && s.restoreBit(t, m.askedFrom, m.askedTo) {
			// No cut follows: Excise could join a read that began before the repair, and inherit its failure.
			return s.damageLeft(m, span)
		}
		if err != nil && s.holds(t, span) {
			return fmt.Errorf("table %s: %w", s.tablePath(t), err)
		}
	}
	s.removals.commits.Lock()
	defer s.removals.commits.Unlock()
	return s.db.Excise(context.Background(), span)
}

// damageLeft scrubs a span in the tables with known damage.
func (s *Store) damageLeft(m *medium, span pebble.KeyRange) error {
	tables, err := s.tables(span.Start, span.End)
	for _, t := range s.onlyDamaged(tables) {
		if err := s.scrubTable(m, t, &space{prefix: span.Start, end: span.End}); err != nil && s.holds(t, span) {
			return fmt.Errorf("table %s: %w", s.tablePath(t), err)
		}
	}
	return err
}

// holds is false once a compaction has replaced a table.
func (s *Store) holds(t pebble.SSTableInfo, span pebble.KeyRange) bool {
	now, err := s.tables(span.Start, span.End)
	return err != nil || hasFileOf(now, t)
}

// checkEdges makes the seeks by which Excise finds a table's keys before and after a span. Pebble v2.1.7 takes a seek
// that fails for "no such key", and silently drops that whole side of the table, with the other shards' keys.
func (s *Store) checkEdges(m *medium, t pebble.SSTableInfo, span pebble.KeyRange) error {
	before, after := bytes.Compare(t.Smallest.UserKey, span.Start) < 0, bytes.Compare(tableEnd(t), span.End) > 0
	if !before && !after {
		return nil
	}
	r, err := s.openTable(m, t)
	if err != nil {
		return err
	}
	defer r.Close()
	deletions, err := r.NewRawRangeDelIter(context.Background(), sstable.NoFragmentTransforms, sstable.NoReadEnv)
	if err != nil {
		return err
	} else if deletions != nil {
		deletions.Close()
	}
	it, err := r.NewIter(sstable.NoTransforms, nil, nil, sstable.AssertNoBlobHandles)
	if err != nil {
		return err
	}
	defer it.Close()
	if before {
		it.SeekLT(span.Start, 0)
	}
	if after && it.Error() == nil {
		it.SeekGE(span.End, 0)
	}
	return it.Error()
}
