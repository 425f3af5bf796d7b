package raftnet

import (
	"context"
	"errors"
	"io"
	"time"
)

const (
	// smallChunkBytes is the size up to which a chunk needs no slot. A stream that begins with such a chunk is
	// complete with it, as a witness's snapshot is.
	smallChunkBytes = 64 << 10
	// slotIdleTimeout is the time without a chunk after which a stream is closed, so that a frozen sender gives its
	// slot back.
	slotIdleTimeout = time.Minute
)

var errNoSlot = errors.New("too many snapshots are being received at once; the sender will try again")

// LimitStreams bounds the snapshots that are received at once, from all hosts together. Call it before Start.
func (t *Plain) LimitStreams(n int) { t.in.streams = make(chan struct{}, n) }

// LimitStreams bounds the snapshots that are received at once, from all hosts together. Call it before Start.
func (t *Transport) LimitStreams(n int) { t.in.streams = make(chan struct{}, n) }

// streamSlot is one inbound connection's use of the limit on snapshot streams. The connection's buffer and the
// engine's checksums take about 12 MiB for each stream. A stream waits before its first chunk is read, so that its data
// stays with the sender meanwhile. One goroutine uses a streamSlot.
type streamSlot struct {
	slots chan struct{} // has a token for each stream that is being received; nil means no limit
	conn  io.Closer
	idle  *time.Timer // closes conn; not nil while the slot is held
}

// admit returns when a chunk of the given length may be read. It gives up after frameTimeout, when the sender's write
// has timed out too.
func (s *streamSlot) admit(ctx context.Context, length int) error {
	if s.idle != nil {
		s.idle.Reset(slotIdleTimeout)
		return nil
	}
	if s.slots == nil || length <= smallChunkBytes {
		return nil
	}
	select {
	case s.slots <- struct{}{}:
		s.idle = time.AfterFunc(slotIdleTimeout, func() { _ = s.conn.Close() })
		return nil
	case <-time.After(frameTimeout):
		return errNoSlot
	case <-ctx.Done():
		return ctx.Err()
	}
}

// release frees the slot, if it is held. Call it once, when the connection ends.
func (s *streamSlot) release() {
	if s.idle != nil {
		s.idle.Stop()
		<-s.slots
	}
}
