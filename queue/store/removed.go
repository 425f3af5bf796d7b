package store

import (
	"bytes"
	"context"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
)

// kindPrefix is shard | incarnation | kind: the keys of one sort in one incarnation.
type kindPrefix [prefixLen + 1]byte

// hulls has, for each kind of each incarnation, the least range that holds all of its removed keys.
type hulls map[kindPrefix]*pebble.KeyRange

// add widens a hull by lower <= key < upper, or by the one key lower if upper is nil. It copies the keys.
func (h hulls) add(lower, upper []byte) {
	var kind kindPrefix
	copy(kind[:], lower)
	r := h[kind]
	if r == nil {
		r = &pebble.KeyRange{Start: slices.Clone(lower)}
		h[kind] = r
	} else if bytes.Compare(lower, r.Start) < 0 {
		r.Start = append(r.Start[:0], lower...)
	}
	if upper == nil && bytes.Compare(lower, r.End) >= 0 {
		r.End = append(append(r.End[:0], lower...), 0)
	} else if bytes.Compare(upper, r.End) > 0 {
		r.End = append(r.End[:0], upper...)
	}
}

func (h hulls) addAll(more hulls) {
	for _, r := range more {
		h.add(r.Start, r.End)
	}
}

// sorted returns copies of the hulls in order of key, with those that overlap joined.
func (h hulls) sorted() (list []pebble.KeyRange) {
	var all []pebble.KeyRange
	for _, r := range h {
		all = append(all, pebble.KeyRange{Start: slices.Clone(r.Start), End: slices.Clone(r.End)})
	}
	slices.SortFunc(all, func(a, b pebble.KeyRange) int { return bytes.Compare(a.Start, b.Start) })
	for _, r := range all {
		if n := len(list) - 1; n >= 0 && bytes.Compare(r.Start, list[n].End) < 0 {
			list[n].End = greater(list[n].End, r.End)
		} else {
			list = append(list, r)
		}
	}
	return list
}

func greater(a, b []byte) []byte { return slices.MaxFunc([][]byte{a, b}, bytes.Compare) }

// removals hears of every batch before its commit.
type removals struct {
	// commits is held for reading by each commit, from before note until the batch is visible, and while a file-only
	// snapshot is taken. Each excision holds it for writing.
	commits sync.RWMutex
	// watched is a range that is about to be cut out of the tables; it changes only under commits.
	watched *pebble.KeyRange

	mu      sync.Mutex
	hulls   hulls
	written int  // bytes of batches since take
	hit     bool // a key was set in watched
}

// note needs commits, for reading.
func (r *removals) note(b *pebble.Batch) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.hulls == nil {
		r.hulls = hulls{}
	}
	r.written += b.Len()
	for entries := b.Reader(); ; {
		kind, key, value, ok, err := entries.Next()
		must(err)
		switch {
		case !ok:
			return
		case kind == pebble.InternalKeyKindDelete:
			r.hulls.add(key, nil)
		case kind == pebble.InternalKeyKindRangeDelete:
			if bytes.Compare(key, value) < 0 {
				r.hulls.add(key, value)
			}
		case r.watched != nil && bytes.Compare(key, r.watched.Start) >= 0 && bytes.Compare(key, r.watched.End) < 0:
			r.hit = true
		}
	}
}

// take returns what was removed and how much was written since the last call.
func (r *removals) take() (h hulls, writtenBytes int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	h, writtenBytes, r.hulls, r.written = r.hulls, r.written, nil, 0
	return h, writtenBytes
}

// watch begins to look for keys that are set in a range. All earlier commits are visible when it returns.
func (r *removals) watch(span *pebble.KeyRange) {
	r.commits.Lock()
	defer r.commits.Unlock()
	r.watched, r.hit = span, false
}

// ifUntouched calls f, with all commits held back, unless a key was set in the watched range.
func (r *removals) ifUntouched(f func() error) error {
	r.commits.Lock()
	defer r.commits.Unlock()
	if r.hit {
		return nil
	}
	return f()
}

// storedRemovals adds the deletions that the tables hold to h: an earlier process may not have freed their space.
func (s *Store) storedRemovals(ctx context.Context, h hulls) error {
	levels, err := s.db.SSTables()
	m := &medium{buffered: true}
	for _, t := range slices.Concat(levels...) {
		if stats := t.TableStats; stats.NumEntries > 0 && stats.NumDeletions == 0 { // all 0 until Pebble has read them
			continue
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if s.tableRemovals(ctx, m, t, h) != nil { // a compaction may have moved the deletions to another table
			h.add(t.Smallest.UserKey, tableEnd(t))
		}
	}
	return err
}

func (s *Store) tableRemovals(ctx context.Context, m *medium, t pebble.SSTableInfo, h hulls) error {
	r, err := s.openTable(m, t)
	if err != nil {
		return err
	}
	defer r.Close()
	ranges, err := r.NewRawRangeDelIter(ctx, sstable.NoFragmentTransforms, sstable.NoReadEnv)
	if err != nil {
		return err
	}
	if ranges != nil {
		defer ranges.Close()
		span, err := ranges.First()
		for ; span != nil; span, err = ranges.Next() {
			h.add(span.Start, span.End)
		}
		if err != nil {
			return err
		}
	}
	props, err := r.ReadPropertiesBlock(ctx, nil)
	if err != nil || props.NumPointDeletions() == 0 {
		return err
	}
	it, err := r.NewIter(sstable.NoTransforms, nil, nil, sstable.AssertNoBlobHandles)
	if err != nil {
		return err
	}
	defer it.Close()
	for kv := it.First(); kv != nil; kv = it.Next() {
		if kv.Kind() == pebble.InternalKeyKindDelete {
			h.add(kv.K.UserKey, nil)
		}
	}
	return it.Error()
}
