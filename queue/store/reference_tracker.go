package store

import (
	"cmp"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// recordReferences is the key, after shard | 0, of the shard's extent and replica. It exists while the extent is not
// empty. Part of the format.
const recordReferences = 0x05

// extent bounds the references of one incarnation. A later address never refers to an earlier entry, so the first
// reference that is left also names the oldest entry that is needed. The zero value is empty.
type extent struct {
	incarnation               uint64
	firstAddress, lastAddress uint64
	entries                   IndexRange
}

func (e extent) empty() bool { return e.incarnation == 0 }

// extendedBy returns the extent with the references of a later batch.
func (e extent) extendedBy(later extent) extent {
	if e.empty() {
		return later
	}
	e.lastAddress, e.entries.Last = later.lastAddress, later.entries.Last
	return e
}

// The record of an extent is a format byte and six u64, big-endian.
const (
	extentFormat = 1
	extentLen    = 1 + 6*8
)

func encodeExtent(replica uint64, e extent) []byte {
	b := append(make([]byte, 0, extentLen), extentFormat)
	fields := [...]uint64{replica, e.incarnation, e.firstAddress, e.lastAddress, e.entries.First, e.entries.Last}
	for _, n := range fields {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	return b
}

func decodeExtent(b []byte) (replica uint64, e extent, err error) {
	if len(b) != extentLen || b[0] != extentFormat {
		return 0, e, damagedf("references % x: want format %d and %d bytes", b, extentFormat, extentLen)
	}
	field := func(n int) uint64 { return binary.BigEndian.Uint64(b[1+8*n:]) }
	e = extent{field(1), field(2), field(3), IndexRange{field(4), field(5)}}
	if e.empty() || e.firstAddress > e.lastAddress || e.entries.First > e.entries.Last {
		return 0, extent{}, damagedf("references % x: the bounds do not fit", b)
	}
	return field(0), e, nil
}

// generation is the time between two shrinks of a shard's extent. A reader pins the generation in which it has taken
// its view of the store, and the log retains that generation's entries until the last such reader has ended.
type generation struct {
	tracker *referenceTracker
	readers atomic.Int64

	// The following fields are set when the generation ends, and are guarded by tracker.mu.
	entries IndexRange
	// commit is at or above the number of the commit that ended the generation. Until that commit is durable, a crash
	// would bring the generation's references back.
	commit uint64
}

// pin returns the shard's generation, which is nil if the shard has never had a reference. The caller then takes its
// view, and must begin again if the generation has changed meanwhile. It calls unpin in either case.
func (h *Shard) pin() *generation {
	g := h.generation.Load()
	if g != nil {
		g.readers.Add(1)
	}
	return g
}

func (g *generation) unpin() {
	if g != nil {
		g.readers.Add(-1)
	}
}

// referenceTracker knows which entries one shard needs, and tells the log. An entry is needed while the live state, the
// state on disk, an open batch or an open reader may refer to it.
//
// The lock order is Shard.mu, referenceTracker.mu, trackerSet.mu, and then the log's locks.
type referenceTracker struct {
	shard   *Shard
	replica uint64
	deleted atomic.Bool

	mu      sync.Mutex
	live    extent
	pending extent        // of the open batch
	ended   []*generation // those whose entries are still retained
	listed  bool          // in the store's trackerSet
}

type trackerKey struct{ shard, replica uint64 }

// trackerSet has the trackers that need any entry.
type trackerSet struct {
	log atomic.Pointer[Log] // nil before AttachLog

	mu       sync.Mutex
	trackers map[trackerKey]*referenceTracker
}

// sorted returns the trackers in order of shard and replica.
func (s *trackerSet) sorted() []*referenceTracker {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.SortedFunc(maps.Values(s.trackers), func(a, b *referenceTracker) int {
		return cmp.Or(cmp.Compare(a.shard.id, b.shard.id), cmp.Compare(a.replica, b.replica))
	})
}

func (h *Shard) tracker() *referenceTracker {
	if g := h.generation.Load(); g != nil {
		return g.tracker
	}
	return nil
}

func (h *Shard) newTracker(replica uint64) *referenceTracker {
	t := &referenceTracker{shard: h, replica: replica}
	h.generation.Store(&generation{tracker: t})
	return t
}

// loadReferences reads a new handle's extent, and has the log retain its entries.
func (h *Shard) loadReferences() error {
	record, found, err := get(h.store.db, newSpace(h.id, 0), []byte{recordReferences})
	if !found || err != nil {
		return err
	}
	replica, live, err := decodeExtent(record)
	if err != nil {
		return err
	}
	t := h.newTracker(replica)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.live = live
	t.setListedLocked(true)
	t.tellLogLocked()
	return nil
}

func (t *referenceTracker) setListedLocked(listed bool) {
	if t.listed == listed {
		return
	}
	set, key := &t.shard.store.references, trackerKey{t.shard.id, t.replica}
	set.mu.Lock()
	defer set.mu.Unlock()
	if t.listed = listed; listed {
		set.trackers[key] = t
	} else {
		delete(set.trackers, key)
	}
}

// tellLogLocked sets the log's retained entries to those that are needed.
func (t *referenceTracker) tellLogLocked() {
	log := t.shard.store.references.log.Load()
	if log == nil {
		return
	}
	var ranges []IndexRange
	for _, g := range t.ended {
		ranges = append(ranges, g.entries)
	}
	for _, e := range [...]extent{t.live, t.pending} {
		if !e.empty() {
			ranges = append(ranges, e.entries)
		}
	}
	(*log).SetRetained(t.shard.id, t.replica, ranges)
	t.setListedLocked(len(ranges) > 0)
}

var errNoLog = errors.New("the Raft log is not there")

func (t *referenceTracker) command(index uint64) ([]byte, error) {
	log := t.shard.store.references.log.Load()
	if log == nil {
		return nil, Damaged(errNoLog)
	}
	return (*log).Command(t.shard.id, t.replica, index)
}

// beginReferences has the log retain the entry of a batch's first reference, and returns nil if the batch must write
// whole values. Only the shard's writer calls it.
func (h *Shard) beginReferences(replica uint64, first extent) *referenceTracker {
	log := h.store.references.log.Load()
	if log == nil {
		return nil
	}
	t := h.tracker()
	if t == nil {
		t = h.newTracker(replica)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	follows := t.live.empty() || first.incarnation == t.live.incarnation &&
		first.firstAddress > t.live.lastAddress && first.entries.First > t.live.entries.Last
	if !follows || replica != t.replica || !t.pending.empty() || t.deleted.Load() {
		return nil
	}
	was := t.listed
	t.setListedLocked(true) // This comes first, or ReleaseUnreferenced could undo the Retain.
	if !(*log).Retain(h.id, replica, t.live.extendedBy(first).entries) {
		t.setListedLocked(was)
		return nil
	}
	t.pending = first
	return t
}

// record adds the record of an extent to a batch.
func (t *referenceTracker) record(b *pebble.Batch, e extent) {
	if key := append(appendPrefix(nil, t.shard.id, 0), recordReferences); e.empty() {
		must(b.Delete(key, nil))
	} else {
		must(b.Set(key, encodeExtent(t.replica, e), nil))
	}
}

// extent returns the bounds of the committed references.
func (t *referenceTracker) extent() extent {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.live
}

// endBatch ends what beginReferences has begun. committed is empty if the batch was dropped.
func (t *referenceTracker) endBatch(committed extent) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.pending = (extent{}); committed.empty() {
		t.tellLogLocked()
	} else {
		t.live = t.live.extendedBy(committed)
	}
}

// shrink replaces the live extent after a commit that has removed references, and begins a new generation. The caller
// holds Shard.mu for writing, so no other commit is under way.
func (t *referenceTracker) shrink(to extent) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.live.empty() {
		return
	}
	g := t.shard.generation.Swap(&generation{tracker: t})
	g.entries, g.commit = t.live.entries, t.shard.store.commits.Load()
	t.ended, t.live = append(t.ended, g), to
}

// release lets go of the ended generations that no reader has pinned, and that no crash can bring back. It reports
// whether a flush would release more.
func (t *referenceTracker) release(durable uint64) (awaitsFlush bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	before := len(t.ended)
	t.ended = slices.DeleteFunc(t.ended, func(g *generation) bool {
		unpinned := g.readers.Load() == 0
		awaitsFlush = awaitsFlush || unpinned && g.commit > durable
		return unpinned && g.commit <= durable
	})
	if len(t.ended) < before {
		t.tellLogLocked()
	}
	return awaitsFlush
}

// AttachLog gives the store the log that its references point into. Call it once, before Raft runs any replica. Without
// a log, the store writes no references, and reading a referenced body fails as damage.
func (s *Store) AttachLog(log Log) {
	s.references.log.Store(&log)
	for _, t := range s.references.sorted() {
		t.mu.Lock()
		t.tellLogLocked()
		t.mu.Unlock()
	}
}

// ReleaseEntries tells the log of the entries that Spill has freed, as far as their references are durably gone and no
// open reader can see them. It reports whether a Sync would let it release more.
func (s *Store) ReleaseEntries() (awaitsFlush bool) {
	durable := s.flush.lastDurable()
	for _, t := range s.references.sorted() {
		awaitsFlush = t.release(durable) || awaitsFlush
	}
	return awaitsFlush
}

// ReleaseUnreferenced lets the log drop all retained entries of a replica, unless the store needs any of them. The log
// has such entries if a crash came between a flush and their release. The caller must have opened the shard, or know
// that the replica is removed.
func (s *Store) ReleaseUnreferenced(shard, replica uint64) {
	s.references.mu.Lock()
	defer s.references.mu.Unlock()
	if log := s.references.log.Load(); log != nil && s.references.trackers[trackerKey{shard, replica}] == nil {
		(*log).SetRetained(shard, replica, nil)
	}
}

// OpenReferencing opens every shard that has references, so that the log learns of them. It reads one key of each
// shard. A shard that cannot be read is left to its next use.
func (s *Store) OpenReferencing() {
	ids, _ := s.Shards()
	for _, id := range ids {
		if _, found, _ := get(s.db, newSpace(id, 0), []byte{recordReferences}); found {
			_, _ = s.Shard(id)
		}
	}
}

// References returns the entries that the shard's live state may refer to, and false if there are none.
func (h *Shard) References() (IndexRange, bool) {
	t := h.tracker()
	if t == nil {
		return IndexRange{}, false
	}
	e := t.extent()
	return e.entries, !e.empty()
}

// VerifyReferences reads the log's records that the live state may refer to, from an index on. pace is as for
// Log.Verify, and the errors are those of Scrub.
func (h *Shard) VerifyReferences(from uint64, pace func(bytes int) error) error {
	t, sp, log := h.tracker(), h.space.Load(), h.store.references.log.Load()
	if t == nil || log == nil {
		return nil
	}
	e := t.extent()
	if e.incarnation != sp.incarnation {
		return nil
	}
	err := (*log).Verify(h.id, t.replica, IndexRange{max(from, e.entries.First), e.entries.Last}, pace)
	if IsDamaged(err) && (h.space.Load() != sp || t.deleted.Load()) {
		return nil // The records were those of an earlier state.
	}
	return err
}
