package wal

// Sizes are the bytes of the whole log at one moment.
type Sizes struct {
	// LiveBytes counts the records that replicas still need.
	LiveBytes int64
	// FileBytes counts the segments and the recycled files. The next segment, which is made ahead, is not counted.
	FileBytes int64
	// RetainedBytes counts the live records that the store may refer to, and CompactedBytes those of them that Raft no
	// longer needs.
	RetainedBytes, CompactedBytes int64
}

// Sizes looks at every segment, and at the replicas that have retained entries.
func (l *Log) Sizes() (s Sizes) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, seg := range l.segments {
		s.LiveBytes += seg.live
		s.FileBytes += int64(seg.h.size)
	}
	for _, sp := range l.spares {
		s.FileBytes += sp.size
	}
	for _, r := range l.retaining {
		s.CompactedBytes += r.retained.compactedBytes
	}
	s.RetainedBytes = l.retainedBytes
	return s
}

// FirstEntry returns the index of the first entry that a replica's log has, or will get if the log is empty.
func (l *Log) FirstEntry(shardID, replicaID uint64) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if r := l.replicas[replicaKey{shardID, replicaID}]; r != nil {
		return r.m.compactedTo + 1
	}
	return 1
}

// Prefix measures the oldest records of a replica that hold no entry above maxIndex. It stops as soon as they have
// wantBytes. RemoveEntriesTo(last) would remove these bytes from the Raft log.
func (l *Log) Prefix(shardID, replicaID, maxIndex uint64, wantBytes int64) (last uint64, bytes int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.replicas[replicaKey{shardID, replicaID}]
	if r == nil {
		return 0, 0
	}
	for i := r.find(r.m.compactedTo + 1); i < len(r.spans) && r.spans[i].last() <= maxIndex && bytes < wantBytes; i++ {
		last, bytes = r.spans[i].last(), bytes+int64(r.spans[i].size)
	}
	return last, bytes
}
