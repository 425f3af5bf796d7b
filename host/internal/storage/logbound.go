package storage

import "math/bits"

// LogBound is the most bytes of entries that a host's Raft log keeps (host/internal/lifecycle/DESIGN.md#log-compaction).
type LogBound int64

// The bounds of Config.MaxLogBytes, and of its default.
const (
	LeastLogBytes   = 4 << 20
	defaultLogBytes = 2 << 30
	defaultLogShare = 8 // of the disk
)

// NewLogBound returns the configured bound, or else the default for a disk. A size of 0 is unknown.
func NewLogBound(configured, diskBytes uint64) LogBound {
	switch {
	case configured != 0:
		return LogBound(min(configured, 1<<60))
	case diskBytes == 0:
		return defaultLogBytes
	}
	return LogBound(max(LeastLogBytes, min(defaultLogBytes, diskBytes/defaultLogShare)))
}

// SegmentBytes is the size of the log's files: a power of two, and small beside the bound.
func (b LogBound) SegmentBytes() int64 {
	return min(max(int64(1)<<(bits.Len64(uint64(b/16))-1), 1<<20), 64<<20)
}

// HeldBytes is how much of the bound the logs may take that are held for fetches.
func (b LogBound) HeldBytes() int64 { return int64(b) / 4 * 3 }
