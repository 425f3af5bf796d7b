package swarm

import (
	"context"
	"errors"
)

// ErrOlderVersion is the error of a call to a host that does not know the exchange.
var ErrOlderVersion = errors.New("the host runs an older version")

// Range holds the keys from Lower up to, but without, Upper.
type Range struct{ Lower, Upper []byte }

// Cursor walks keys in order. A key and a value are valid until the next move. SeekGE clears an earlier error.
type Cursor interface {
	SeekGE(key []byte) bool
	Next() bool
	Key() []byte
	Value() ([]byte, error)
	Err() error
	Close() error
}

// Position says where a state stands.
type Position struct {
	// Index is the applied index, and Last the greatest address that was given out.
	Index, Last uint64
	// Lineage is equal in states in which an address means the same message. 0 is equal to no lineage.
	Lineage uint64
}

// State is a key space at one index. All methods but Close may run side by side.
type State interface {
	Cursor(Range) (Cursor, error)
	Position() (Position, error)
	// Sizes estimates the bytes of all messages, of those above an address, and of those in place up to the address.
	Sizes(split uint64) (total, above, inPlaceUpTo uint64, err error)
	// InPlace returns the next addresses of messages in place, beginning at from and ending with a bucket. The result
	// is empty at the end of the state.
	InPlace(from uint64, pace Pace) ([]uint64, error)
	Close() error
}

// Stage keeps what a fetch has gathered. Its methods may run side by side.
type Stage interface {
	Cursor(Range) (Cursor, error)
	// Write removes the ranges and then sets the pairs, in one batch.
	Write(remove []Range, pairs Each) error
	// Sync makes all earlier writes durable.
	Sync()
}

// Census checks that a state has the messages that its other records count. The order of calls does not matter.
type Census interface {
	// AddInPlace counts a message in place whose pair is not read.
	AddInPlace(address uint64)
	Add(key, value []byte)
	Check() error
}

// SourceHost is what a Source needs of the host that it runs on.
type SourceHost interface {
	// IsSource says whether the host's replica may serve now.
	IsSource(shard uint64) bool
	// Listing returns the replica's state at minIndex or later, and the anchor that a member's log needs for the state.
	Listing(ctx context.Context, shard, minIndex uint64) (s State, index uint64, anchor []byte, err error)
	// Live returns the replica's present state for one short read.
	Live(shard uint64) (State, error)
	// Scrub checks the replica, and returns when the check has ended.
	Scrub(ctx context.Context, shard uint64)
}
