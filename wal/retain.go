package wal

import (
	"cmp"
	"math"
	"slices"
)

// A host's store may keep a reference to a message's body in place of the body. The log must then retain the entry with
// that body, also after Raft has compacted the entry or replaced it by a snapshot (DESIGN.md#retained-entries). Raft's
// view of the log does not change: IterateEntries, Prefix and EntryBytes leave compacted entries out.

// IndexRange is the entries from First to Last, both included.
type IndexRange struct{ First, Last uint64 }

func (x IndexRange) overlaps(first, last uint64) bool { return x.First <= last && first <= x.Last }

// retention says which of a replica's entries outlive a compaction. Guarded by Log.mu.
type retention struct {
	ranges []IndexRange // ascending and disjoint
	// bytes counts the records with an entry in the ranges. compactedBytes counts those of them that Raft has dropped.
	bytes, compactedBytes int64
	// total is the sum of bytes over all replicas of the log.
	total *int64
	// detached says that the replica was removed, and that these spans only wait for the store's last readers.
	detached bool
}

func (t *retention) overlaps(first, last uint64) bool {
	return t != nil && slices.ContainsFunc(t.ranges, func(x IndexRange) bool { return x.overlaps(first, last) })
}

// retains reports whether a span has a retained entry.
func (r *replica) retains(s *span) bool { return !s.isRun() && r.retained.overlaps(s.first, s.last()) }

// tally adds a span to the retained bytes if sign is 1, and subtracts the span if sign is -1.
func (r *replica) tally(s *span, sign int64) {
	if !r.retains(s) {
		return
	}
	t, n := r.retained, sign*int64(s.size)
	t.bytes += n
	*t.total += n
	if s.last() <= r.m.compactedTo {
		t.compactedBytes += n
	}
}

// raftBytes is the size of the records that have an entry of the replica's Raft log.
func (r *replica) raftBytes() int64 {
	if r.retained == nil {
		return r.spanBytes
	}
	return r.spanBytes - r.retained.compactedBytes
}

// retainedFrom returns the index of the first compacted entry that the replica still has, or 0.
func (r *replica) retainedFrom() uint64 {
	if len(r.spans) == 0 || r.spans[0].first > r.m.compactedTo {
		return 0
	}
	return r.spans[0].first
}

// dropCompacted drops the compacted entries that are not retained, and counts the retained bytes anew. The replica must
// have a retention.
func (r *replica) dropCompacted() {
	t, to := r.retained, r.m.compactedTo
	*t.total -= t.bytes
	t.bytes, t.compactedBytes = 0, 0
	kept := r.spans[:0]
	for _, s := range r.spans {
		switch {
		case s.first > to || !s.isRun() && t.overlaps(s.first, min(s.last(), to)):
		case s.last() <= to:
			r.unpinSpan(&s)
			continue
		default:
			s.first, s.count = to+1, uint32(s.last()-to)
		}
		r.tally(&s, 1)
		kept = append(kept, s)
	}
	clear(r.spans[len(kept):])
	if r.spans = kept; len(kept) < cap(kept)/4 {
		r.spans = append([]span(nil), kept...)
	}
}

// restartAfter drops the replica's whole Raft log, whose next entry is then index+1. Retained entries up to the index
// stay.
func (r *replica) restartAfter(index uint64) {
	r.m.compactedTo = index
	if r.retained == nil {
		r.dropEntries()
		return
	}
	r.truncateFrom(index + 1)
	r.clearRunsAt()
	r.dropCompacted()
}

// beginRetentionLocked gives a replica a retention without ranges.
func (l *Log) beginRetentionLocked(r *replica) {
	if l.retaining == nil {
		l.retaining = make(map[replicaKey]*replica)
	}
	r.retained, l.retaining[r.key] = &retention{total: &l.retainedBytes}, r
}

// detachLocked moves the retained entries of a replica that is being removed to a replica outside the index. A backup
// may still be reading them. No record says that they exist, so a restart drops them.
func (l *Log) detachLocked(r *replica) {
	if r.retained == nil {
		return
	}
	d := &replica{key: r.key, m: meta{compactedTo: math.MaxUint64}, spans: slices.Clone(r.spans), retained: r.retained}
	for i := range d.spans {
		d.pinSpan(&d.spans[i])
	}
	d.retained.detached, r.retained, l.retaining[r.key] = true, nil, d
	d.dropCompacted()
}

// Retain adds a range to a replica's retained entries, and reports whether it did. It refuses if the range's last entry
// is not in the replica's Raft log, or if the retained records of all replicas would exceed limitBytes. The entries
// must be committed.
func (l *Log) Retain(shardID, replicaID uint64, entries IndexRange, limitBytes int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	k := replicaKey{shardID, replicaID}
	r := l.replicas[k]
	if r == nil || entries.Last <= r.m.compactedTo || entries.Last > r.m.last || cmp.Or(l.retaining[k], r) != r {
		return false
	}
	// The caller mostly extends a range by one entry, so the search begins behind what is retained already.
	from := entries.First
	if r.retained != nil {
		for _, x := range r.retained.ranges {
			if x.overlaps(from, from) {
				from = x.Last + 1
			}
		}
	}
	var added int64
	for i := r.find(from); i < len(r.spans) && r.spans[i].first <= entries.Last; i++ {
		if s := &r.spans[i]; !r.retains(s) {
			if added += int64(s.size); l.retainedBytes+added > limitBytes {
				return false
			}
		}
	}
	if r.retained == nil {
		l.beginRetentionLocked(r)
	}
	t := r.retained
	t.ranges = mergeRanges(append(t.ranges, entries))
	t.bytes += added
	l.retainedBytes += added
	return true
}

// mergeRanges sorts ranges in place, and joins those that overlap or touch.
func mergeRanges(ranges []IndexRange) []IndexRange {
	slices.SortFunc(ranges, func(a, b IndexRange) int { return cmp.Compare(a.First, b.First) })
	merged := ranges[:0]
	for _, x := range ranges {
		if n := len(merged) - 1; n >= 0 && x.First-1 <= merged[n].Last {
			merged[n].Last = max(merged[n].Last, x.Last)
		} else {
			merged = append(merged, x)
		}
	}
	return merged
}

// SetRetained replaces a replica's retained entries by those of some ranges, which may overlap. Compacted entries
// outside the ranges are dropped for good, so whatever referred to them must be durably gone. A range cannot bring a
// dropped entry back.
//
// After Open, the log retains the compacted entries that it had before, and no others. The caller must therefore set
// the ranges again before Raft runs the replica.
func (l *Log) SetRetained(shardID, replicaID uint64, ranges []IndexRange) {
	k := replicaKey{shardID, replicaID}
	ranges = mergeRanges(slices.Clone(ranges))
	l.mu.Lock()
	defer l.mu.Unlock()
	r := cmp.Or(l.retaining[k], l.replicas[k])
	switch {
	case r == nil || r.m.removed || r.retained == nil && len(ranges) == 0:
		return
	case r.retained == nil:
		l.beginRetentionLocked(r)
	case slices.Equal(r.retained.ranges, ranges):
		return
	}
	from := r.retainedFrom()
	r.retained.ranges = ranges
	r.dropCompacted()
	if r.retainedFrom() != from && !r.retained.detached {
		r.metaDirty = true
		l.markDirtyLocked(r)
	}
	if len(ranges) == 0 {
		r.retained = nil
		delete(l.retaining, k)
	}
	l.wakeReclaim()
}

// Retention describes the retained entries of one replica.
type Retention struct {
	ShardID, ReplicaID uint64
	// Bytes counts the retained records, and CompactedBytes those of them that Raft no longer needs.
	Bytes, CompactedBytes int64
	// CompactedTo is the last index that Raft has dropped.
	CompactedTo uint64
	// Removed says that the replica's other data are gone.
	Removed bool
}

// Retentions lists the replicas that have retained entries, in order of shard and replica.
func (l *Log) Retentions() []Retention {
	l.mu.Lock()
	list := make([]Retention, 0, len(l.retaining))
	for k, r := range l.retaining {
		t := r.retained
		list = append(list, Retention{k.shardID, k.replicaID, t.bytes, t.compactedBytes, r.m.compactedTo, t.detached})
	}
	l.mu.Unlock()
	slices.SortFunc(list, func(a, b Retention) int {
		return cmp.Or(cmp.Compare(a.ShardID, b.ShardID), cmp.Compare(a.ReplicaID, b.ReplicaID))
	})
	return list
}
