package wal

import (
	"math"

	"github.com/lni/dragonboat/v4/raftpb"
)

// EntryTerm returns the term of a replica's entry, or 0 if the log does not have the entry.
//
// Raft asks for a term at every change of role and for every vote, on the goroutine that steps all shards. The index
// therefore knows the term of each record. Only a record that was saved before Open is read, once, and so is a record
// with entries of several terms, each time.
func (l *Log) EntryTerm(shardID, replicaID, index uint64) (uint64, error) {
	k := replicaKey{shardID, replicaID}
	l.mu.Lock()
	var s span
	var first uint64
	if found := l.spanLocked(k, index); found != nil {
		s = *found
		first = max(s.first, l.replicas[k].m.compactedTo+1) // A span may begin with retained entries.
	}
	failed := l.failed
	l.mu.Unlock()
	switch {
	case failed != nil || s.count == 0:
		return 0, failed
	case s.isRun():
		return s.aux, nil
	case s.term != 0:
		return uint64(s.term), nil
	}
	ents, _, err := l.IterateEntries(nil, 0, shardID, replicaID, first, s.last()+1, noLimit)
	if err != nil {
		return 0, err
	}
	l.mu.Lock()
	now := l.spanLocked(k, index)
	unchanged := now != nil && *now == s && first > l.replicas[k].m.compactedTo
	if unchanged && uint64(len(ents)) == s.last()+1-first {
		now.term = commonTerm(ents)
	}
	l.mu.Unlock()
	if !unchanged { // The span was cut or moved during the read.
		return l.EntryTerm(shardID, replicaID, index)
	}
	if i := index - first; i < uint64(len(ents)) {
		return ents[i].Term, nil
	}
	return 0, nil
}

// spanLocked returns the span that holds an entry, or nil.
func (l *Log) spanLocked(k replicaKey, index uint64) *span {
	if r := l.replicas[k]; r != nil && index > r.m.compactedTo {
		if i := r.find(index); i < len(r.spans) && r.spans[i].first <= index {
			return &r.spans[i]
		}
	}
	return nil
}

// commonTerm returns the value of span.term for some entries.
func commonTerm(ents []raftpb.Entry) uint32 {
	term := ents[0].Term
	for i := range ents {
		if ents[i].Term != term || term > math.MaxUint32 {
			return 0
		}
	}
	return uint32(term)
}
