package raftnet

import (
	"time"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"
)

// Screen says whether a batch is meant for this host. If it is not, the batch is dropped and its connection closed, so
// that the sender dials again. Any goroutine may call it.
type Screen func(raftpb.MessageBatch) bool

// Wire is either transport of this package.
type Wire interface {
	raftio.ITransport
	SetScreen(Screen)
}

// strayPause is how long a connection stays open after such a batch. The pause bounds how often its sender dials.
const strayPause = 250 * time.Millisecond

// SetScreen must be called before Start.
func (t *Plain) SetScreen(s Screen) { t.in.screen = s }

// SetScreen must be called before Start.
func (t *Transport) SetScreen(s Screen) { t.in.screen = s }

// stray says, after strayPause, that a batch's connection must be closed.
func (a *acceptor) stray(b raftpb.MessageBatch) bool {
	if a.screen == nil || a.screen(b) {
		return false
	}
	select {
	case <-time.After(strayPause):
	case <-a.ctx.Done():
	}
	return true
}
