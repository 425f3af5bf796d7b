// Package workerpool runs functions in the background on reused goroutines.
//
// A new goroutine starts with a small stack, which the runtime must grow and copy on a deep call path, such as the path
// to the log or the transport. A pool keeps a few idle workers, so that frequent tasks run on stacks that have grown.
package workerpool

import "sync"

// Pool is a set of worker goroutines. It does not limit concurrency: it starts a worker whenever none is idle.
type Pool struct {
	tasks   chan func()
	idle    chan struct{} // holds one token for each idle worker
	workers sync.WaitGroup
	close   func()
}

// maxIdle limits the number of idle workers, because each keeps its stack.
const maxIdle = 4

// New returns a pool that has no workers yet. The caller must Close it.
func New() *Pool {
	p := &Pool{tasks: make(chan func()), idle: make(chan struct{}, maxIdle)}
	p.close = sync.OnceFunc(func() {
		close(p.tasks)
		p.workers.Wait()
	})
	return p
}

// Do runs f on a worker, and returns without waiting for it. It is safe for concurrent use.
func (p *Pool) Do(f func()) {
	select {
	case p.tasks <- f:
	default:
		p.workers.Go(func() { p.run(f) })
	}
}

// run calls f and then further tasks. It returns when the pool is closed, or already has enough idle workers.
func (p *Pool) run(f func()) {
	for ok := true; ok; {
		f()
		select {
		case p.idle <- struct{}{}:
		default:
			return
		}
		f, ok = <-p.tasks
		<-p.idle
	}
}

// Close waits for all tasks to finish, and stops the workers. It may be called again, but Do must not be called during
// or after it.
func (p *Pool) Close() { p.close() }
