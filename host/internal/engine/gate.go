package engine

import (
	"sync"
	"sync/atomic"

	"github.com/tierq/tierq/host/internal/task"
)

// gate keeps calls out of the engine while it closes and frees what they use. Entering never waits: a call inside may
// wait for the engine, whose own goroutines enter too.
type gate struct {
	inside atomic.Int64 // how many are inside, and gateClosed
	empty  task.Signal  // one token when the last one has left a closed gate
}

const gateClosed = 1 << 62

func newGate() *gate { return &gate{empty: task.NewSignal()} }

// Enter must be followed by leave if it returned true.
func (g *gate) enter() bool {
	if g.inside.Add(1) < gateClosed {
		return true
	}
	g.leave()
	return false
}

func (g *gate) leave() {
	if g.inside.Add(-1) == gateClosed {
		g.empty.Notify()
	}
}

// Close keeps the others out and waits for those inside. Call it once.
func (g *gate) close() {
	if g.inside.Add(gateClosed) == gateClosed {
		return
	}
	<-g.empty
}

// proposalBlocks keeps proposals to single shards out, for as long as they are held.
type proposalBlocks struct {
	mu     sync.RWMutex
	shards map[uint64]int // how often each is held
}

// block keeps proposals to a shard out, until free. Those that were let in are in the engine when it returns.
func (b *proposalBlocks) block(shard uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.shards == nil {
		b.shards = make(map[uint64]int)
	}
	b.shards[shard]++
}

func (b *proposalBlocks) unblock(shard uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.shards[shard]--; b.shards[shard] == 0 {
		delete(b.shards, shard)
	}
}

// propose calls f, which must not wait for anything, unless the shard is held.
func (b *proposalBlocks) propose(shard uint64, f func()) bool {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if b.shards[shard] != 0 {
		return false
	}
	f()
	return true
}

// Enter keeps the engine open until Leave. It returns false, and needs no Leave, once Close has begun. A goroutine that
// is not one of the host's tasks must enter before it uses the engine's log or store.
func (e *Engine) Enter() bool { return e.gate.enter() }

// Leave ends a successful Enter.
func (e *Engine) Leave() { e.gate.leave() }

// BlockProposals refuses this host's proposals to a shard with NO_LEADER, until the caller calls unblock. The proposals
// that were admitted earlier are queued in the engine when BlockProposals returns.
func (e *Engine) BlockProposals(shard uint64) (unblock func()) {
	e.blocks.block(shard)
	return func() { e.blocks.unblock(shard) }
}
