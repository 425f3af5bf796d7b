package wal

import (
	"sync"
	"unsafe"

	"github.com/lni/dragonboat/v4/raftpb"
)

// sharedBatchBytes is the size from which a batch's entries are cached by reference. The batchCache would copy such a
// batch once when it is written, and again for each read. It suits small entries, which it keeps without pointers.
const sharedBatchBytes = 32 << 10

// recordCache keeps the entries of records, oldest out first: those of large batches as they were saved, and those that
// Command has read. Nobody changes an entry's command, so the cache shares it with the engine and with all readers.
// Safe for concurrent use.
type recordCache struct {
	limit int64

	mu      sync.Mutex
	bytes   int64
	records map[position][]raftpb.Entry
	order   []cachedRecord
}

// cachedRecord is the place of a record, and the memory that its entries take.
type cachedRecord struct {
	at    position
	bytes int64
}

// cachedRecordBytes is about what the cache needs for a record beside its entries.
const cachedRecordBytes = 96

// get returns the entries of a span's record, or nil.
func (c *recordCache) get(s *span) []raftpb.Entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.records[s.seg.position(s.off)]
}

// add takes over all entries of a span's record.
func (c *recordCache) add(s *span, entries []raftpb.Entry) {
	r := cachedRecord{s.seg.position(s.off), int64(s.size) + cachedRecordBytes}
	r.bytes += int64(cap(entries)) * int64(unsafe.Sizeof(entries[0]))
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.bytes > c.limit || c.records[r.at] != nil {
		return
	}
	if c.records == nil {
		c.records = make(map[position][]raftpb.Entry)
	}
	c.records[r.at], c.order, c.bytes = entries, append(c.order, r), c.bytes+r.bytes
	for c.bytes > c.limit {
		delete(c.records, c.order[0].at)
		c.order, c.bytes = c.order[1:], c.bytes-c.order[0].bytes
	}
}

// heldRecord is what memory has of a record: its entries, or else a copy of its bytes, or else nothing.
type heldRecord struct {
	entries []raftpb.Entry
	buf     []byte
}

// heldLocked looks for a span's record in the caches, and in the batch that is being written.
func (l *Log) heldLocked(s *span) heldRecord {
	if entries := l.records.get(s); entries != nil {
		l.metrics.cacheHits.Inc()
		return heldRecord{entries: entries}
	}
	if buf := l.cache.get(s.aux, s.off, s.size); buf != nil {
		return heldRecord{buf: buf}
	}
	return heldRecord{buf: l.flight.get(s)}
}
