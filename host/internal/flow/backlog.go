package flow

import (
	"sync"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
)

// BacklogBytes is how much committed log may wait in one follower's memory for its apply. The engine's own limit is
// twice as much, so the engine has no reason to complain to its leader.
const BacklogBytes = 32 << 20

const (
	// smallBytes of entries are taken whatever the pool holds, so a quiet partition never waits for a busy one.
	smallBytes = 32 << 10
	// roomWait is how long a message waits for room in the pool. Its connection is not read meanwhile, which slows the
	// leader down without a loss.
	roomWait = 250 * time.Millisecond
	// stuckAfter is the age of its oldest entry from which a follower does not wait, because it would hold up the
	// connection in vain.
	stuckAfter = 2 * time.Second
)

// BacklogPool bounds the entries that all followers of a host have taken and not applied. Safe for concurrent use.
//
// A follower that already holds entries may fill only half of the pool. The other half is for followers that hold
// none, so a few followers that cannot apply stop no other follower.
type BacklogPool struct {
	size int

	mu    sync.Mutex // also guards every Backlog
	used  int
	freed chan struct{} // closed when used falls; nil if nobody waits
}

// NewBacklogPool returns an empty pool of size bytes.
func NewBacklogPool(size int) *BacklogPool { return &BacklogPool{size: size} }

// Used returns the bytes of all backlogs.
func (p *BacklogPool) Used() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.used
}

// Backlog counts the entries that one follower has taken from its present leader and not applied. The zero value is
// ready. Use a Backlog with one pool only.
type Backlog struct {
	term   uint64
	pieces []taken // in order of index
	bytes  int
	closed bool
}

// taken is a piece in a follower's memory.
type taken struct {
	piece
	at time.Time
}

// Admit says whether a follower may take a Replicate message, and counts the message if so. It may wait for roomWait.
// applied and committed return the follower's own indexes, under the pool's lock; committed is called only near a
// limit.
//
// Uncommitted entries never cause a refusal: they can be applied only after the follower has taken more.
func (p *BacklogPool) Admit(b *Backlog, m *raftpb.Message, applied, committed func() uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if m.Term < b.term || b.closed {
		return true // The engine ignores the message.
	}
	p.beginTermLocked(b, m.Term)
	p.appliedLocked(b, applied())
	if b.bytes > BacklogBytes && b.bytesUpTo(committed()) > BacklogBytes {
		return false
	}
	if len(m.Entries) == 0 {
		return true
	}
	for n := len(b.pieces) - 1; n >= 0 && b.pieces[n].last.index > m.LogIndex; n-- { // They are sent again.
		p.removeLocked(b, b.pieces[n].bytes)
		b.pieces = b.pieces[:n]
	}
	bytes := sizeOf(m.Entries)
	if !p.awaitRoomLocked(b, bytes) && b.bytesUpTo(committed()) > smallBytes {
		return false
	}
	if m.Term == b.term && !b.closed {
		last := position{index: m.LogIndex + uint64(len(m.Entries))}
		b.pieces = append(b.pieces, taken{piece{last, bytes}, time.Now()})
		b.bytes, p.used = b.bytes+bytes, p.used+bytes
	}
	return true
}

func (p *BacklogPool) fitsLocked(b *Backlog, bytes int) bool {
	return p.used < p.size/2 || b.bytes+bytes <= smallBytes || b.bytes <= smallBytes && p.used < p.size
}

// awaitRoomLocked releases mu while it waits.
func (p *BacklogPool) awaitRoomLocked(b *Backlog, bytes int) bool {
	if p.fitsLocked(b, bytes) {
		return true
	}
	if b.bytes > smallBytes && time.Since(b.pieces[0].at) > stuckAfter {
		return false
	}
	timer := time.NewTimer(roomWait)
	defer timer.Stop()
	for late := false; !late && !p.fitsLocked(b, bytes); {
		if p.freed == nil {
			p.freed = make(chan struct{})
		}
		freed := p.freed
		p.mu.Unlock()
		select {
		case <-freed:
		case <-timer.C:
			late = true
		}
		p.mu.Lock()
	}
	return p.fitsLocked(b, bytes)
}

// Applied frees the entries up to an index.
func (p *BacklogPool) Applied(b *Backlog, index uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.appliedLocked(b, index)
}

// BeginTerm forgets the entries of earlier leaders, some of which may never be applied.
func (p *BacklogPool) BeginTerm(b *Backlog, term uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.beginTermLocked(b, term)
}

// Close frees the backlog of a replica that has stopped.
func (p *BacklogPool) Close(b *Backlog) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.removeLocked(b, b.bytes)
	b.pieces, b.closed = nil, true
}

func (p *BacklogPool) appliedLocked(b *Backlog, index uint64) {
	for len(b.pieces) > 0 && b.pieces[0].last.index <= index {
		p.removeLocked(b, pop(&b.pieces).bytes)
	}
}

func (p *BacklogPool) beginTermLocked(b *Backlog, term uint64) {
	if term > b.term {
		p.removeLocked(b, b.bytes)
		b.term, b.pieces = term, nil
	}
}

func (p *BacklogPool) removeLocked(b *Backlog, bytes int) {
	if b.bytes, p.used = b.bytes-bytes, p.used-bytes; p.freed != nil && bytes > 0 {
		close(p.freed)
		p.freed = nil
	}
}

func (b *Backlog) bytesUpTo(index uint64) int {
	bytes := b.bytes
	for n := len(b.pieces) - 1; n >= 0 && b.pieces[n].last.index > index; n-- {
		bytes -= b.pieces[n].bytes
	}
	return bytes
}
