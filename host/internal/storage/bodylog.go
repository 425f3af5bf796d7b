package storage

import (
	"errors"
	"sync/atomic"

	"github.com/tierq/tierq/queue/store"
	"github.com/tierq/tierq/wal"
)

// BodyLog is the Raft log as the store sees it: the place of the bodies that the store refers to. It implements
// store.Log, and retains no further entry until SetLimit is called.
type BodyLog struct {
	log   *wal.Log
	limit atomic.Int64
}

// NewBodyLog wraps an open log.
func NewBodyLog(log *wal.Log) *BodyLog { return &BodyLog{log: log} }

// SetLimit sets the retained bytes above which the store must write whole values.
func (b *BodyLog) SetLimit(bytes int64) { b.limit.Store(bytes) }

// Enabled reports whether the limit is above 0.
func (b *BodyLog) Enabled() bool { return b.limit.Load() > 0 }

// Retain implements store.Log.
func (b *BodyLog) Retain(shard, replica uint64, entries store.IndexRange) bool {
	return b.Enabled() && b.log.Retain(shard, replica, wal.IndexRange(entries), b.limit.Load())
}

// SetRetained implements store.Log.
func (b *BodyLog) SetRetained(shard, replica uint64, ranges []store.IndexRange) {
	converted := make([]wal.IndexRange, len(ranges))
	for i, r := range ranges {
		converted[i] = wal.IndexRange(r)
	}
	b.log.SetRetained(shard, replica, converted)
}

// Command implements store.Log.
func (b *BodyLog) Command(shard, replica, index uint64) ([]byte, error) {
	command, err := b.log.Command(shard, replica, index)
	return command, AsStoreError(err)
}

// Verify implements store.Log.
func (b *BodyLog) Verify(shard, replica uint64, entries store.IndexRange, pace func(bytes int) error) error {
	return AsStoreError(b.log.VerifyRetained(shard, replica, wal.IndexRange(entries), pace))
}

// AsStoreError turns damage that the log has found in a retained entry into damage of the replica's state.
func AsStoreError(err error) error {
	if errors.Is(err, wal.ErrCorrupt) {
		return store.Damaged(err)
	}
	return err
}
