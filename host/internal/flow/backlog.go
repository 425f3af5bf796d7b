package flow

import (
	"sync"

	"github.com/lni/dragonboat/v4/raftpb"
)

// BacklogBytes is how much committed log may wait in a follower's memory for its apply. The engine's own limit is
// twice as much, so the engine has no reason to complain to its leader.
const BacklogBytes = 32 << 20

// Backlog counts the entries that a follower has taken from its present leader and not applied. The zero value is
// ready, and safe for concurrent use.
type Backlog struct {
	mu     sync.Mutex
	term   uint64
	pieces []piece // in order of index
	bytes  int
}

// Admit says whether the follower may take a Replicate message, and counts the message if so. applied and committed
// are the follower's own indexes; committed is called only near the limit.
//
// Uncommitted entries never cause a refusal: they can be applied only after the follower has taken more.
func (b *Backlog) Admit(m *raftpb.Message, applied uint64, committed func() uint64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if m.Term < b.term {
		return true // the engine ignores it
	}
	if m.Term > b.term {
		b.term, b.pieces, b.bytes = m.Term, nil, 0
	}
	for len(b.pieces) > 0 && b.pieces[0].last.index <= applied {
		b.bytes -= pop(&b.pieces).bytes
	}
	if b.bytes > BacklogBytes && b.bytesUpToLocked(committed()) > BacklogBytes {
		return false
	}
	if len(m.Entries) == 0 {
		return true
	}
	for n := len(b.pieces) - 1; n >= 0 && b.pieces[n].last.index > m.LogIndex; n-- { // sent again
		b.bytes -= b.pieces[n].bytes
		b.pieces = b.pieces[:n]
	}
	p := piece{position{index: m.LogIndex + uint64(len(m.Entries))}, sizeOf(m.Entries)}
	b.pieces, b.bytes = append(b.pieces, p), b.bytes+p.bytes
	return true
}

func (b *Backlog) bytesUpToLocked(index uint64) int {
	bytes := b.bytes
	for n := len(b.pieces) - 1; n >= 0 && b.pieces[n].last.index > index; n-- {
		bytes -= b.pieces[n].bytes
	}
	return bytes
}
