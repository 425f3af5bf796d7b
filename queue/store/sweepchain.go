package store

import (
	"bytes"
	"context"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// chainSublevels is from how many sublevels on a quiet store merges a chain; a busy store allows twice as many. Pebble
// allocates each iterator's levels anew if there are more than ten.
const chainSublevels = 8

// mergeChain compacts the longest chain of L0 if Pebble leaves too many sublevels (DESIGN.md#chains).
//
// A restore or a host's replacement writes the shards in ascending order. Each flushed table then overlaps only the
// previous one, and the tables form a chain. Each table of a chain is a sublevel of L0, which costs every iterator
// about 1 KB. Pebble counts only the tables above a single key, so it ignores a chain until L0 has 200 tables.
func (s *Store) mergeChain(ctx context.Context, quiet bool) error {
	limit := int32(chainSublevels)
	if !quiet {
		limit *= 2
	}
	if m := s.Metrics(); m.Levels[0].Sublevels < limit || m.Compact.NumInProgress > 0 {
		return nil
	}
	levels, err := s.db.SSTables()
	if err != nil {
		return err
	}
	start, tables := longestChain(levels[0])
	if tables < int(limit) { // A compaction has come between.
		return nil
	}
	// One key draws in all of its chain at L0, but only one table of each lower level.
	return s.db.Compact(ctx, start, append(slices.Clone(start), 0), false)
}

// longestChain returns the first key and the length of the largest set of tables that overlaps link together.
func longestChain(tables []pebble.SSTableInfo) (start []byte, length int) {
	slices.SortFunc(tables, func(a, b pebble.SSTableInfo) int {
		return bytes.Compare(a.Smallest.UserKey, b.Smallest.UserKey)
	})
	var end []byte
	first := 0
	for i, t := range tables {
		span := tableSpan(t)
		if bytes.Compare(span.Start, end) >= 0 {
			first = i
		}
		if bytes.Compare(span.End, end) > 0 {
			end = span.End
		}
		if n := i - first + 1; n > length {
			start, length = tables[first].Smallest.UserKey, n
		}
	}
	return start, length
}
