package engine

import (
	"sync"
	"sync/atomic"

	"github.com/tierq/tierq/host/internal/task"
)

// gate keeps calls out of the engine while the engine closes and frees what they use. It works like a read-write lock
// whose readers fail instead of waiting. They must not wait, because that could deadlock: a call that has passed the
// gate may be waiting for one of the engine's own goroutines, which must pass the gate too.
type gate struct {
	inside atomic.Int64 // the number of calls inside, plus gateClosed once the gate is closed
	empty  task.Signal  // is notified when the last call has left a closed gate
}

const gateClosed = 1 << 62

func newGate() *gate { return &gate{empty: task.NewSignal()} }

// enter returns false if the gate is closed. Otherwise the caller must call leave.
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

// close keeps later calls out, and waits for those inside. Call it once.
func (g *gate) close() {
	if g.inside.Add(gateClosed) == gateClosed {
		return
	}
	<-g.empty
}

// proposalBlocks is the set of shards that accept no proposals, because their leadership is being transferred.
type proposalBlocks struct {
	mu     sync.RWMutex
	shards map[uint64]int // the number of blocks on each shard
}

// block refuses proposals to a shard until unblock. It waits for the calls of propose that are under way.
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

// propose calls f and returns true, unless the shard is blocked. f must not wait for anything.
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
