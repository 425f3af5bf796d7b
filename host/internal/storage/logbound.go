package storage

import "math/bits"

// LogBound is the limit on the bytes of entries in a host's Raft log, for all shards together.
type LogBound int64

// The bounds of Config.MaxLogBytes, and of its default.
const (
	LeastLogBytes   = 4 << 20
	defaultLogBytes = 2 << 30
	defaultLogShare = 8 // The default is at most an eighth of the disk.
	// defaultRetainBytes bounds the entries that are retained beyond the default bound, and so the log's index.
	defaultRetainBytes = 16 << 30
)

// NewLogBound returns the configured limit, or the default for a disk if configured is 0. diskBytes is 0 if the disk's
// size is unknown.
func NewLogBound(configured, diskBytes uint64) LogBound {
	switch {
	case configured != 0:
		return LogBound(min(configured, 1<<60))
	case diskBytes == 0:
		return defaultLogBytes
	}
	return LogBound(max(LeastLogBytes, min(defaultLogBytes, diskBytes/defaultLogShare)))
}

// segmentBytes returns the size of the log's files: a power of two that is about a sixteenth of the limit.
func (b LogBound) segmentBytes() int64 {
	return min(max(int64(1)<<(bits.Len64(uint64(b/16))-1), 1<<20), 64<<20)
}

// HeldBytes returns how many bytes of the limit may be taken up by logs that are pinned for fetches.
func (b LogBound) HeldBytes() int64 { return int64(b) / 4 * 3 }

// retainLimit returns how many bytes of the log may be retained for the store's references. room is the disk space
// above the line, with what is retained now. The bodies must later fit into the store, and the log's files hold up to
// as much garbage again, so the references get a quarter of that room.
//
// A configured bound includes the retained entries. They get a fifth of it, which leaves room for the pinned logs.
func retainLimit(configured, room uint64) int64 {
	if configured != 0 {
		return int64(min(configured/5, room/4))
	}
	return int64(min(defaultRetainBytes, room/4))
}
