package wal

import (
	"errors"
	"math"
)

// Remains reads the entries that are still intact in a damaged log. It serves a forced recovery, whose store refers to
// bodies in that log. The log's state is ignored, so an entry may be one that Raft has replaced; the caller must verify
// what it reads. Safe for concurrent use.
type Remains struct{ log *Log }

// OpenRemains indexes the segments in dir, and changes nothing. It skips a segment whose header is damaged. If a footer
// is damaged, it reads the segment's batches, and skips the rest of each batch that has a damaged record.
func OpenRemains(dir string) (*Remains, error) {
	l := toolLog(dir, readOnlyFS{})
	l.records.limit = 8 << 20
	seqs, err := segmentFiles(l.fs, dir)
	if err != nil {
		return nil, err
	}
	for _, seq := range seqs {
		if err := l.indexRemains(seq); err != nil && !errors.Is(asDamage(err), ErrCorrupt) {
			return nil, errors.Join(err, l.closeFiles())
		}
	}
	return &Remains{l}, nil
}

// indexRemains adds the entries of one segment to the index.
func (l *Log) indexRemains(seq uint64) error {
	s, err := loadSegment(l.fs, l.o.Dir, seq, anyHost)
	if s == nil {
		return err
	}
	l.segments = append(l.segments, s.segment)
	defer func() { _ = s.closeIdle() }() // The file was only read.
	if !s.sealOK {
		data, err := s.readAll(l.fs)
		if err != nil {
			return err
		}
		s.scanned = intactItems(s.segment, data)
	}
	items, err := s.items(l.fs)
	for _, it := range items {
		if it.typ != recEntries && it.typ != recMoved {
			continue
		}
		k := replicaKey{it.shardID, it.replicaID}
		if l.retaining[k] == nil {
			l.beginRetentionLocked(&replica{key: k, m: meta{compactedTo: math.MaxUint64}})
		}
		found := span{first: it.first, count: uint32(it.count), off: it.off, size: it.length, seg: s.segment}
		l.retaining[k].paint(found)
	}
	return err
}

// intactItems lists the records of a segment that have a valid checksum and can be reached from a valid batch header.
func intactItems(s *segment, data []byte) (items []footerItem) {
	for off := int64(pageBytes); off+batchHeaderSize <= int64(len(data)); {
		h, ok := parseBatchHeader(data[off:], off, s.h.seq, s.seed)
		if !ok {
			off += batchAlign
			continue
		}
		end := min(off+batchHeaderSize+int64(h.payload), int64(len(data)))
		for off += batchHeaderSize; off < end; {
			r, err := parseRecord(data[off:end], s.seed, off)
			if err != nil {
				break
			}
			found, _ := recordItems(&r, uint32(off)) // A record that does not parse has no items.
			items, off = append(items, found...), off+int64(r.size)
		}
		off = alignUp(end, batchAlign)
	}
	return items
}

// Command is Log.Command for any entry that has survived.
func (r *Remains) Command(shardID, replicaID, index uint64) ([]byte, error) {
	return r.log.Command(shardID, replicaID, index)
}

// Close closes the files.
func (r *Remains) Close() error { return r.log.closeFiles() }
