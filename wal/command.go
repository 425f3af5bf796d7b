package wal

import (
	"errors"
	"fmt"
	"io"
	"syscall"

	"github.com/lni/dragonboat/v4/raftpb"
)

// Payload returns the command that an entry carries for the state machine, and nil for the engine's own entries.
func Payload(e *raftpb.Entry) ([]byte, error) {
	switch {
	case e.IsConfigChange() || e.IsEmpty():
		return nil, nil
	case e.Type == raftpb.ApplicationEntry:
		return e.Cmd, nil
	case e.Type == raftpb.EncodedEntry && len(e.Cmd) > 0 && e.Cmd[0] == 0: // version 0, not compressed, no session
		return e.Cmd[1:], nil
	}
	return nil, fmt.Errorf("its type %v, header % x, is not one that this version writes",
		e.Type, e.Cmd[:min(len(e.Cmd), 1)])
}

// Command returns the payload of a retained entry. Other callers share the bytes, so nobody may change them.
//
// The error wraps ErrCorrupt if the entry is missing, or its record is damaged or unreadable. Such damage concerns only
// the replica's state, so the log keeps running, and does not call Options.OnDamage. Command may run beside Close.
func (l *Log) Command(shardID, replicaID, index uint64) ([]byte, error) {
	k := replicaKey{shardID, replicaID}
	for {
		s, held, err := l.locate(k, index)
		entries := held.entries
		if err == nil && entries == nil {
			entries, err = l.readEntries(k, &s, held.buf)
		}
		switch {
		case errors.Is(err, errMoved):
		case err != nil:
			return nil, err
		case index-entries[0].Index >= uint64(len(entries)):
			return nil, s.seg.corrupt(int64(s.off), k, fmt.Sprintf("the record lacks entry %d", index))
		default:
			return Payload(&entries[index-entries[0].Index])
		}
	}
}

// locate returns the span of a retained entry, and what memory has of the span's record.
func (l *Log) locate(k replicaKey, index uint64) (s span, held heldRecord, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failed != nil {
		return s, held, l.failed
	}
	if r := l.retaining[k]; r != nil {
		if i := r.find(index); i < len(r.spans) && r.spans[i].first <= index {
			s = r.spans[i]
		}
	}
	if s.isRun() {
		return s, held, &CorruptionError{Path: l.o.Dir, ShardID: k.shardID, ReplicaID: k.replicaID,
			Reason: fmt.Sprintf("entry %d is missing", index)}
	}
	return s, l.heldLocked(&s), nil
}

// readEntries decodes the record of a span, from buf if that is not nil. It caches the result, because one record holds
// many messages, which consumers take in several receives.
func (l *Log) readEntries(k replicaKey, s *span, buf []byte) (entries []raftpb.Entry, err error) {
	body, err := l.recordBody(s, buf, k)
	if err != nil {
		return nil, asDamage(err)
	}
	entries = make([]raftpb.Entry, 0, s.count)
	err = decodeEntries(body, func(e *raftpb.Entry) bool {
		entries = append(entries, *e)
		return true
	})
	if err != nil {
		return nil, s.seg.corrupt(int64(s.off), k, err.Error())
	}
	l.records.add(s, entries)
	return entries, nil
}

// asDamage makes the error of a bad sector or of a shortened file wrap ErrCorrupt.
func asDamage(err error) error {
	if errors.Is(err, syscall.EIO) || errors.Is(err, io.EOF) {
		return fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return err
}

// VerifyRetained reads the retained records with entries in a range from the disk, and checks their checksums. pace,
// unless nil, is told of the bytes read, and its error ends the work. The other errors are those of Command.
//
// A call with a pace is a scrub. On Linux, it evicts each segment from the page cache before it reads the segment.
func (l *Log) VerifyRetained(shardID, replicaID uint64, entries IndexRange, pace func(bytes int) error) error {
	k := replicaKey{shardID, replicaID}
	var evicted *segment
	for next := entries.First; next <= entries.Last; {
		s, inFlight, err := l.nextRetained(k, next)
		if err != nil || s.count == 0 || s.first > entries.Last {
			return err
		}
		if pace != nil && s.seg != evicted {
			evicted = s.seg
			evicted.evict(l.fs)
		}
		if !inFlight {
			_, err = l.recordBody(&s, nil, k)
		}
		if errors.Is(err, errMoved) {
			continue
		} else if err != nil {
			return asDamage(err)
		}
		if next = s.last() + 1; pace != nil {
			if err := pace(int(s.size)); err != nil {
				return err
			}
		}
	}
	return nil
}

// nextRetained returns the first retained span that ends at or behind an index, or the zero span. inFlight says that
// the span's record is still being written.
func (l *Log) nextRetained(k replicaKey, index uint64) (s span, inFlight bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if r := l.retaining[k]; r != nil {
		for i := r.find(index); i < len(r.spans) && s.count == 0; i++ {
			if r.retains(&r.spans[i]) {
				s = r.spans[i]
			}
		}
	}
	return s, s.seg == l.flight.seg && s.off >= l.flight.off, l.failed
}
