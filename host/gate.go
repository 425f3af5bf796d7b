package host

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

// enter must be followed by leave if it returned true.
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

// close keeps the others out and waits for those inside. Call it once.
func (g *gate) close() {
	if g.inside.Add(gateClosed) == gateClosed {
		return
	}
	<-g.empty
}

// holds keeps proposals to single shards out, for as long as they are held.
type holds struct {
	mu     sync.RWMutex
	shards map[uint64]int // how often each is held
}

// hold keeps proposals to a shard out, until free. Those that were let in are in the engine when it returns.
func (s *holds) hold(shard uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.shards == nil {
		s.shards = make(map[uint64]int)
	}
	s.shards[shard]++
}

func (s *holds) free(shard uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.shards[shard]--; s.shards[shard] == 0 {
		delete(s.shards, shard)
	}
}

// propose calls f, which must not wait for anything, unless the shard is held.
func (s *holds) propose(shard uint64, f func()) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.shards[shard] != 0 {
		return false
	}
	f()
	return true
}
