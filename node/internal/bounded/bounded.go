// Package bounded lets health checks, scrapes and receives answer while what they read is blocked. A replica's state is
// locked during a write to the store, and that write waits for as long as the disk hangs.
//
// The read runs in a goroutine, which the caller abandons if need be. No further read of the same thing begins until
// the abandoned reads have ended, so that goroutines do not pile up.
package bounded

import (
	"sync"
	"sync/atomic"
)

// Group owns the goroutines of the reads. The zero value is ready. It is safe for concurrent use.
type Group struct {
	mu      sync.Mutex
	closed  bool
	running sync.WaitGroup
}

// Close waits for the reads that run, but not for a read that begins later.
func (g *Group) Close() {
	g.mu.Lock()
	g.closed = true
	g.mu.Unlock()
	g.running.Wait()
}

func (g *Group) start(f func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		go f()
	} else {
		g.running.Go(f)
	}
}

// abandoned counts the reads of one thing that still run although their callers have given up.
type abandoned struct{ atomic.Int64 }

// until counts a read until wait returns.
func (a *abandoned) until(g *Group, wait func()) {
	a.Add(1)
	g.start(func() {
		defer a.Add(-1)
		wait()
	})
}
